//! Options that stand for several values each: ranges of ports, and variables from the shell or a file.

use std::{env, fmt};

use api::ContainerPort;
use api::cluster::{Publish, ServicePort};

use crate::args::value::{change_port, ingress_port, publish};

/// The ports of one `--publish`.
#[derive(Clone, Debug, PartialEq)]
pub(in crate::args) struct Ports(pub(in crate::args) Vec<Publish>);

/// Variables as `NAME=VALUE`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::args) struct Variables(Vec<String>);

/// One port, as [`publish`] reads it, or the short form with ranges: `8000-8010:80-90/udp`. As in Swarm, all ports of
/// `8000-8010:80` are published.
pub(in crate::args) fn ports(text: &str) -> Result<Ports, String> {
    if text.contains('=') {
        return Ok(Ports(vec![publish(text)?]));
    }
    let mut all = Vec::new();
    for it in ContainerPort::from_publish(text).map_err(|error| error.to_string())? {
        let port = |number| Publish {
            addresses: Vec::from_iter(it.address),
            ..ingress_port(number, it.target, it.protocol)
        };
        match it.port.zip(it.last_port) {
            Some((first, last)) => all.extend((first..=last).map(Some).map(port)),
            None => all.push(port(it.port)),
        }
    }
    Ok(Ports(all))
}

/// The ports of one `--publish-add` or `--publish-rm`.
#[derive(Clone, Debug)]
pub(super) struct StatedPorts {
    text: String,
    ports: Ports,
}

impl StatedPorts {
    pub(super) fn read(text: &str) -> Result<Self, String> {
        Ok(Self {
            text: text.to_owned(),
            ports: ports(text)?,
        })
    }

    /// A port that exists keeps the options that are not stated. A restriction may name an automatic one by its `allocated` number.
    pub(super) fn add_to(self, all: &mut Vec<Publish>, allocated: &[ServicePort]) {
        let key = |it: &Publish| (it.port, it.target, it.protocol, it.mode);
        let restricts = ["from=", "rate=", "address="]
            .iter()
            .any(|it| self.text.contains(it));
        for port in self.ports.0 {
            let is_allocated = allocated
                .iter()
                .any(|it| (Some(it.port), it.target, it.protocol, it.mode) == key(&port));
            let automatic = (None, port.target, port.protocol, port.mode);
            let position = |wanted| all.iter().position(|it| key(it) == wanted);
            let in_other_mode = all.iter().position(|it| {
                let is_same =
                    (it.port, it.target, it.protocol) == (port.port, port.target, port.protocol);
                is_same && it.port.is_some() && restricts && !self.text.contains("mode=")
            });
            let known = position(key(&port))
                .or(position(automatic).filter(|_| restricts && is_allocated))
                .or(in_other_mode);
            match known.map(|it| &mut all[it]) {
                Some(known) if self.text.contains('=') => {
                    *known = Publish {
                        port: known.port,
                        ..change_port(known.clone(), &self.text)
                            .expect("the text has been read before")
                    }
                }
                Some(known) if !port.addresses.is_empty() => known.addresses = port.addresses,
                Some(_) => {}
                None => all.push(port),
            }
        }
    }

    /// A warning for each list of clients that a later option for the same port replaces.
    pub(super) fn replaced_lists(all: &[Self]) -> Vec<String> {
        let mut seen = std::collections::HashSet::new();
        let ports = all
            .iter()
            .flat_map(|it| &it.ports.0)
            .filter(|it| !it.from.is_empty());
        let repeated = ports.filter(|it| !seen.insert((it.port, it.target, it.protocol)));
        repeated
            .map(|it| {
                format!(
                    "the port with target {} gets only its last list of clients: repeat from= within one --publish-add",
                    it.target
                )
            })
            .collect()
    }

    pub(super) fn has(&self, option: &str) -> bool {
        self.text.split(',').any(|it| it == option)
    }

    /// A number alone stands for all ports with that target.
    pub(super) fn include(&self, port: &Publish) -> bool {
        let is_bare = self.text.parse::<u16>().is_ok();
        self.ports.0.iter().any(|it| {
            let is_like = (it.protocol, it.mode) == (port.protocol, port.mode)
                && (it.port.is_none() || it.port == port.port);
            it.target == port.target && (is_bare || is_like)
        })
    }
}

impl fmt::Display for StatedPorts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// `NAME=VALUE`, or `NAME` for the value that the shell has, if it has one.
pub(in crate::args) fn variable(text: &str) -> Result<Variables, String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, env::var(text).ok()),
    };
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err(format!("`{name}` is not a valid variable name"));
    }
    let set = value.map(|value| format!("{name}={value}"));
    Ok(Variables(set.into_iter().collect()))
}

/// The variables of a file, one a line. Empty lines and those that begin with `#` say nothing.
pub(in crate::args) fn env_file(path: &str) -> Result<Variables, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let encoding = match bytes[..] {
        [0, ..] => encoding_rs::UTF_16BE,
        [_, 0, ..] => encoding_rs::UTF_16LE,
        _ if str::from_utf8(&bytes).is_ok() => encoding_rs::UTF_8,
        _ => encoding_rs::WINDOWS_1252,
    };
    // A byte-order mark takes precedence.
    let (text, _, is_malformed) = encoding.decode(&bytes);
    if is_malformed || text.contains('\0') {
        return Err("not a text file".to_owned());
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut all = Vec::new();
    for (line, number) in text.lines().zip(1..) {
        let line = line.trim_start();
        if !line.is_empty() && !line.starts_with('#') {
            let read =
                variable(&unquoted(line)).map_err(|error| format!("line {number}: {error}"))?;
            all.extend(read.0);
        }
    }
    Ok(Variables(all))
}

/// The line without a pair of quotes around its value.
fn unquoted(line: &str) -> String {
    let without = |quote: char| {
        let (name, value) = line.split_once('=')?;
        let inner = value.trim_end().strip_prefix(quote)?.strip_suffix(quote)?;
        (!inner.contains(quote)).then(|| format!("{name}={inner}"))
    };
    without('"')
        .or_else(|| without('\''))
        .unwrap_or_else(|| line.to_owned())
}

/// All ports of several options.
pub(super) fn all_ports(options: Vec<Ports>) -> impl Iterator<Item = Publish> {
    options.into_iter().flat_map(|it| it.0)
}

/// All variables of several options.
pub(in crate::args) fn all_variables(options: Vec<Variables>) -> impl Iterator<Item = String> {
    options.into_iter().flat_map(|it| it.0)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use api::Protocol;

    use super::*;

    #[test]
    fn a_range_is_published_port_by_port() {
        let read = ports("8000-8002:80-82/udp").unwrap().0;
        let pairs: Vec<_> = read.iter().map(|it| (it.port, it.target)).collect();
        assert_eq!(
            pairs,
            [(Some(8000), 80), (Some(8001), 81), (Some(8002), 82)]
        );
        assert!(read.iter().all(|it| it.protocol == Protocol::Udp));
        let free = ports("80-81").unwrap().0;
        assert!(free.len() == 2 && free.iter().all(|it| it.port.is_none()));
        assert_eq!(ports("8080:80"), ports("published=8080,target=80"));
        assert_eq!(
            ports("100.64.0.1:8080:80"),
            ports("address=100.64.0.1,published=8080,target=80")
        );
        assert_eq!(ports("8000-8002:80").unwrap().0.len(), 3);
        for text in [
            "1-3:1-2",
            "3-1",
            "0-1",
            "1-x",
            "1-2:1-2:1-2",
            "1-2/sctp",
            "65535-65536",
        ] {
            assert!(ports(text).is_err(), "{text}");
        }
    }

    #[test]
    fn variables_come_from_options_the_shell_and_files() {
        let all = |text| variable(text).unwrap().0;
        assert_eq!(all("A=b=c"), ["A=b=c"]);
        assert_eq!(all("PATH"), [format!("PATH={}", env::var("PATH").unwrap())]);
        assert!(all("NETCTL_TEST_UNSET").is_empty());
        assert!(variable("=x").is_err() && variable("A B=x").is_err());

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("settings.env");
        let text = "\u{feff}# database\r\nDB_HOST=db\r\n\r\nDB_NAME=the shop\r\n";
        fs::write(&path, text).unwrap();
        let read = env_file(path.to_str().unwrap()).unwrap().0;
        assert_eq!(read, ["DB_HOST=db", "DB_NAME=the shop"]);
        fs::write(&path, "A=1\nB C=2\n").unwrap();
        let error = env_file(path.to_str().unwrap()).unwrap_err();
        assert_eq!(error, "line 2: `B C` is not a valid variable name");
        assert!(env_file("/no/such/file").is_err());
    }

    #[test]
    fn every_form_of_a_file_has_the_same_variables() {
        let clean = "A=caf\u{e9} x\nB=\"1\" \"2\"\n";
        let marked = format!("\u{feff}{clean}");
        let forms: [Vec<u8>; 5] = [
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            clean.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            encoding_rs::WINDOWS_1252.encode(clean).0.into(),
            marked.replace('\n', "\r").into(),
            clean.replace("A=", "A='").replace('x', "x' ").into(),
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        for form in forms {
            fs::write(&file, form).unwrap();
            assert_eq!(
                env_file(file.path().to_str().unwrap())
                    .unwrap()
                    .0
                    .join("\n"),
                clean.trim()
            );
        }
    }
}
