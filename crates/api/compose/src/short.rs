//! Short forms of values, rewritten to their long forms. A value in any other form is left for the schema to check.

use std::net::IpAddr;

use api::ContainerPort;
use api::cluster::OptionError;

use crate::problem::{Cause, Result};
use crate::reader::Reader;
use crate::tree::{MAP_BYTES, Map, NODE_BYTES, Node, Tag, Value};

/// The text of a scalar, which is replaced by an empty mapping.
fn take_text(reader: &mut Reader<'_>, node: &mut Node) -> Result<Option<String>> {
    let text = node.text().map(str::to_owned);
    if text.is_some() {
        reader.spend(&node.at, MAP_BYTES)?;
        node.value = Value::Map(Map::new());
    }
    Ok(text)
}

/// The items of a list of scalars, which is replaced by an empty mapping.
fn take_items(node: &mut Node) -> Result<Vec<Node>> {
    let Value::List(items) = &mut node.value else {
        return Ok(Vec::new());
    };
    let mut items = std::mem::take(items);
    items.retain(|it| it.tag != Tag::Reset);
    node.value = Value::Map(Map::new());
    let cause = Cause::Syntax("expected a text: quote the item if it has \": \" in it");
    match items.iter().find(|it| it.text().is_none()) {
        Some(item) => Err(item.problem(cause)),
        None => Ok(items),
    }
}

/// A scalar stands for the value of one key.
pub(crate) fn field(reader: &mut Reader<'_>, node: &mut Node, key: &str) -> Result<()> {
    if let Some(text) = take_text(reader, node)? {
        node.set(key, Value::Text(text));
    }
    Ok(())
}

/// A scalar stands for a list of one item.
pub(crate) fn one_item(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    if node.text().is_some() {
        let item = Node::new(&node.at, std::mem::take(&mut node.value));
        node.value = Value::List(vec![item]);
    }
    Ok(())
}

/// A list of names.
pub(crate) fn names(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    for item in take_items(node)? {
        node.entry(item.as_str()).at = item.at.clone();
    }
    Ok(())
}

pub(crate) fn dependencies(reader: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    for item in take_items(node)? {
        reader.spend(&item.at, MAP_BYTES)?;
        let dependency = node.entry(item.as_str());
        dependency.at = item.at.clone();
        dependency.set("condition", "service_started");
        dependency.set("required", "true");
    }
    Ok(())
}

/// A list of `NAME=VALUE` or `NAME`.
pub(crate) fn pairs(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    for item in take_items(node)? {
        let (name, value) = match item.as_str().split_once('=') {
            Some((name, value)) => (name, value.into()),
            None => (item.as_str(), Value::Null),
        };
        *node.entry(name) = Node::new(&item.at, value);
    }
    Ok(())
}

/// A list of `NAME=ADDRESS` or `NAME:ADDRESS`.
pub(crate) fn hosts(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    for item in take_items(node)? {
        let text = item.as_str();
        let parts = text.split_once('=').or_else(|| text.split_once(':'));
        let (name, address) = parts.ok_or_else(|| item.expected("extra_hosts", "NAME=ADDRESS"))?;
        let address = Node::new(&item.at, address);
        let entry = node.entry(name);
        if let Value::List(addresses) = &mut entry.value {
            addresses.push(address);
        } else {
            entry.value = Value::List(vec![address]);
        }
    }
    Ok(())
}

pub(crate) fn gpus(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    if node.text() == Some("all") {
        let mut request = Node::new(&node.at, Value::Null);
        request.set("count", "all");
        node.value = Value::List(vec![request]);
    }
    Ok(())
}

/// `external: {name: NAME}` of older files.
pub(crate) fn external(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    let external = &node["external"];
    if let Some(name) = external["name"].stated()
        && external.keys().count() == 1
    {
        if node["name"].text().is_some_and(|it| it != name) {
            return Err(external.problem(Cause::Conflict("external.name", "name")));
        }
        node.set("name", Value::Text(name));
        node.set("external", "true");
    }
    Ok(())
}

/// A string is a command for the shell.
pub(crate) fn health_test(_: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    if let Some(text) = node.text() {
        let words = ["CMD-SHELL", text].map(|it| Node::new(&node.at, it));
        node.value = Value::List(words.into());
    }
    Ok(())
}

/// A string is split into words as Docker Compose does: unlike in a shell, `#` is a letter, and a backslash between double
/// quotes escapes any letter, with `\n` and `\t` as in C.
pub(crate) fn command(reader: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    let Some(text) = node.text() else {
        return Ok(());
    };
    let unclosed = || node.problem(Cause::Syntax("the command ends in a quote or a backslash"));
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = text.chars().chain([' ']);
    while let Some(letter) = letters.next() {
        match (letter, quote) {
            ('\\', None | Some('"')) => word.get_or_insert_default().push(match letters.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                other => other.unwrap_or(letter),
            }),
            ('"' | '\'', None) => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            _ if Some(letter) == quote => quote = None,
            (' ' | '\t' | '\n' | '\r', None) => {
                if let Some(word) = word.take() {
                    reader.spend(&node.at, NODE_BYTES)?;
                    words.push(Node::new(&node.at, Value::Text(word)));
                }
            }
            // Docker Compose drops the rest, and `docker stack` passes the operator as an argument.
            (';' | '&' | '|' | '<' | '>', None) => {
                let reason = "no shell runs it; write sh -c \"…\", or quote the argument";
                let what = format!("`{letter}` in a command");
                return Err(node.problem(Cause::unsupported(what, reason)));
            }
            _ => word.get_or_insert_default().push(letter),
        }
    }
    if word.is_some() {
        return Err(unclosed());
    }
    node.value = Value::List(words);
    Ok(())
}

/// `ADDRESS:PUBLISHED:TARGET/PROTOCOL`; a range becomes one item for each target.
pub(crate) fn ports(reader: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    let Value::List(items) = &mut node.value else {
        return Ok(());
    };
    for item in std::mem::take(items) {
        let Some(text) = item.text() else {
            items.push(item);
            continue;
        };
        let (numbers, protocol) = text.split_once('/').unwrap_or((text, ""));
        let ports = ContainerPort::from_publish(numbers).map_err(|error| item.problem(error))?;
        reader.spend(&item.at, ports.len() * (MAP_BYTES + NODE_BYTES))?;
        for port in ports {
            let mut long = Node::new(&item.at, Value::Null);
            let published = port.port.map(|first| match port.last_port {
                Some(last) => format!("{first}-{last}"),
                None => first.to_string(),
            });
            let protocol = Some(protocol.to_ascii_lowercase()).filter(|it| !it.is_empty());
            if !matches!(protocol.as_deref(), None | Some("tcp" | "udp" | "sctp")) {
                return Err(item.problem(OptionError::Port(text.to_owned())));
            }
            for (key, value) in [
                ("host_ip", port.address.as_ref().map(IpAddr::to_string)),
                ("published", published),
                ("target", Some(port.target.to_string())),
                ("protocol", protocol),
            ] {
                long.set(key, value.map_or(Value::Null, Value::Text));
            }
            items.push(long);
        }
    }
    Ok(())
}

/// `SOURCE:TARGET:OPTIONS`.
pub(crate) fn mount(reader: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    let Some(text) = take_text(reader, node)? else {
        return Ok(());
    };
    let (source, target, options) = match *text.split(':').collect::<Vec<_>>() {
        [target] if !target.is_empty() => ("", target, ""),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => {
            let short = Node::new(&node.at, text.as_str());
            return Err(short.expected("volumes", "SOURCE:TARGET or SOURCE:TARGET:OPTIONS"));
        }
    };
    let is_bind = source.starts_with(['.', '/', '~']);
    node.set("type", if is_bind { "bind" } else { "volume" });
    node.set("target", target);
    if !source.is_empty() {
        node.set("source", source);
    }
    for option in options.split(',').filter(|it| !it.is_empty()) {
        reader.spend(&node.at, MAP_BYTES)?;
        match option {
            "ro" => node.set("read_only", "true"),
            "rw" => drop(node.take("read_only")),
            // Caches of Docker Desktop.
            "consistent" | "cached" | "delegated" => {}
            "nocopy" => node.entry("volume").set("nocopy", "true"),
            "z" | "Z" => node.entry("bind").set("selinux", option),
            "private" | "rprivate" | "slave" | "rslave" | "shared" | "rshared" => {
                node.entry("bind").set("propagation", option);
            }
            _ => {
                let known = ["ro", "rw", "nocopy", "rshared", "rslave"].iter();
                return Err(node.problem(Cause::unknown("option of a mount", option, known)));
            }
        }
    }
    Ok(())
}

/// `SOURCE:TARGET:PERMISSIONS`.
pub(crate) fn device(reader: &mut Reader<'_>, node: &mut Node) -> Result<()> {
    let Some(text) = take_text(reader, node)? else {
        return Ok(());
    };
    let mut parsed = api::cluster::Container::default();
    let added = parsed.add_device_option(&text);
    added.map_err(|error| node.problem(error))?;
    let (source, target, permissions) = match parsed.devices.first() {
        Some(it) => (&it.source, &it.target, it.permissions.as_str()),
        None => (&text, &text, "rwm"),
    };
    node.set("source", source.as_str());
    node.set("target", target.as_str());
    node.set("permissions", permissions);
    Ok(())
}
