//! Values as people type them, and as Swarm reads them.

use std::fmt::Display;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use api::cluster::{DataUse, Labels, NetworkUse, Publish, SubnetSpec};
use api::{
    DurationError, DurationSyntax, PortMode, Protocol, Timestamp, parse_duration, parse_size,
};

/// A name with a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Pair<T = String> {
    /// Text before the first `=`.
    pub(crate) name: String,
    /// Text after the first `=`.
    pub(crate) value: T,
}

/// `NAME=VALUE`
pub(crate) fn pair<T: FromStr<Err: Display>>(text: &str) -> Result<Pair<T>, String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    if name.is_empty() {
        return Err("the name is missing".to_owned());
    }
    Ok(Pair {
        name: name.to_owned(),
        value: value.parse().map_err(|error: T::Err| error.to_string())?,
    })
}

/// Pairs as a map, in which the last value of a name counts.
pub(crate) fn labels(pairs: Vec<Pair>) -> Labels {
    pairs.into_iter().map(|it| (it.name, it.value)).collect()
}

/// A label without `=` has an empty value.
pub(crate) fn label(text: &str) -> Result<Pair, String> {
    if text.contains('=') {
        return pair(text);
    }
    pair(&format!("{text}="))
}

/// A time span: `10s`, `1m30s`, `2 days`; 0 needs no unit.
pub(crate) fn duration(text: &str) -> Result<Duration, DurationError> {
    parse_duration(text, DurationSyntax::Words)
}

/// A time span as the user has written it, for a label.
pub(crate) fn checked_duration(text: &str) -> Result<String, DurationError> {
    duration(text).map(|_| text.to_owned())
}

/// A time span in milliseconds.
pub(crate) fn millis(text: &str) -> Result<u64, String> {
    let time = duration(text).map_err(|error| error.to_string())?;
    u64::try_from(time.as_millis()).map_err(|error| error.to_string())
}

/// Number of last lines; `None` for all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tail(pub(crate) Option<u64>);

/// `100`, or `all`.
pub(crate) fn tail(text: &str) -> Result<Tail, String> {
    if text == "all" {
        return Ok(Tail(None));
    }
    let number = text.parse().map_err(|_| "expected a number or all")?;
    Ok(Tail(Some(number)))
}

/// A time: RFC 3339, seconds since 1970, or a duration before now.
pub(crate) fn since(text: &str) -> Result<Timestamp, String> {
    let seconds = text.parse().ok().map(Duration::from_secs);
    let time = match (seconds, duration(text)) {
        (Some(since), _) => UNIX_EPOCH.checked_add(since),
        (None, Ok(ago)) => SystemTime::now().checked_sub(ago),
        (None, Err(_)) => {
            let day = |_| format!("{text}T00:00:00Z").parse::<Timestamp>();
            text.parse().or_else(day).ok().map(|it| it.0)
        }
    };
    let time = time.ok_or("expected 10m, 2026-12-22T08:00:00Z or seconds since 1970")?;
    Ok(time.into())
}

/// A time span in whole seconds: `720h`.
pub(crate) fn seconds(text: &str) -> Result<u64, String> {
    Ok(millis(text)? / 1000)
}

/// A number of processors, in billionths: `0.5`.
pub(crate) fn nano_cpus(text: &str) -> Result<u64, String> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let expected = || "expected a number of CPUs such as 0.5".to_owned();
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_empty = whole.is_empty() && part.is_empty();
    if is_empty || part.len() > 9 || !is_number(whole) || !is_number(part) {
        return Err(expected());
    }
    format!("{whole}{part:0<9}").parse().map_err(|_| expected())
}

/// `10.1.0.0/16`
pub(crate) fn subnet(text: &str) -> Result<SubnetSpec, String> {
    match text.parse() {
        Ok(subnet) => Ok(SubnetSpec {
            subnet,
            range: None,
        }),
        Err(_) => Err("expected a subnet such as 10.1.0.0/16".to_owned()),
    }
}

/// A number of processes; -1, like 0, is unlimited.
pub(crate) fn pids(text: &str) -> Result<u64, String> {
    number(if text == "-1" { "0" } else { text })
}

/// A size of swap, or -1 for unlimited.
pub(crate) fn swap(text: &str) -> Result<i64, String> {
    if text == "-1" {
        return Ok(-1);
    }
    let bytes = parse_size(text).map_err(|error| error.to_string())?;
    i64::try_from(bytes).map_err(|error| error.to_string())
}

/// A port of the routing mesh with all defaults.
pub(crate) const fn ingress_port(port: Option<u16>, target: u16, protocol: Protocol) -> Publish {
    Publish {
        firewall: None,
        port,
        target,
        protocol,
        mode: PortMode::Ingress,
        algorithm: None,
        affinity: 0,
        direct_return: false,
        from: Vec::new(),
        rate: None,
        addresses: Vec::new(),
    }
}

/// `published=8080,target=80,protocol=tcp,mode=host,from=192.0.2.0/24,rate=100/s`; `from` and `address` may be repeated.
pub(crate) fn publish(text: &str) -> Result<Publish, String> {
    change_port(ingress_port(None, 0, Protocol::Tcp), text)
}

/// A published number: `8080`, or `53/udp`.
pub(crate) fn port_number(text: &str) -> Result<(u16, Protocol), String> {
    let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    Ok((number(port)?, read_protocol(protocol)?))
}

/// Changes the fields of a port that the long form states.
pub(crate) fn change_port(mut publish: Publish, text: &str) -> Result<Publish, String> {
    let (mut from, mut addresses) = (Vec::new(), Vec::new());
    for (name, value) in fields(text)? {
        match name {
            "address" => addresses.push(
                value
                    .parse()
                    .map_err(|_| format!("{value} is not an IP address"))?,
            ),
            "published" => publish.port = Some(number(value)?).filter(|it| *it != 0),
            "target" => publish.target = number(value)?,
            "protocol" => publish.protocol = read_protocol(value)?,
            "mode" => {
                publish.mode = match value {
                    "ingress" => PortMode::Ingress,
                    "host" => PortMode::Host,
                    _ => return Err("mode is ingress or host".to_owned()),
                }
            }
            "algorithm" => publish.algorithm = Some(value.to_owned()),
            "affinity" => publish.affinity = number(value)?,
            "return" => {
                publish.direct_return = match value {
                    "via" => false,
                    "dsr" => true,
                    _ => return Err("return is via or dsr".to_owned()),
                }
            }
            "from" => from.push(value.to_owned()),
            "rate" => publish.rate = Some(value.to_owned()),
            "firewall" => publish.firewall = Some(value.to_owned()),
            _ => return Err(format!("unknown field {name}")),
        }
    }
    if !from.is_empty() {
        publish.from = from;
    }
    if !addresses.is_empty() {
        publish.addresses = addresses;
    }
    let has_target = publish.target > 0;
    has_target
        .then_some(publish)
        .ok_or_else(|| "target is missing: the port that tasks listen on".to_owned())
}

/// `app` or `name=app,alias=db`.
pub(crate) fn network(text: &str) -> Result<NetworkUse, String> {
    let mut network = NetworkUse::default();
    if !text.contains('=') {
        text.clone_into(&mut network.network);
        return Ok(network);
    }
    for (name, value) in fields(text)? {
        match name {
            "name" => value.clone_into(&mut network.network),
            "alias" => network.aliases.push(value.to_owned()),
            _ => return Err(format!("unknown field {name}")),
        }
    }
    Ok(network)
}

/// `key` or `source=key,target=site.key,uid=0,gid=0,mode=0400`.
pub(crate) fn data(text: &str) -> Result<DataUse, String> {
    let mut data = DataUse::default();
    if !text.contains('=') {
        text.clone_into(&mut data.source);
        return Ok(data);
    }
    for (name, value) in fields(text)? {
        match name {
            "source" | "src" => value.clone_into(&mut data.source),
            "target" => data.target = Some(value.to_owned()),
            "uid" => data.uid = number(value)?,
            "gid" => data.gid = number(value)?,
            "mode" => {
                let mode = u32::from_str_radix(value, 8);
                data.mode = Some(mode.map_err(|_| "mode is octal, such as 0400")?);
            }
            _ => return Err(format!("unknown field {name}")),
        }
    }
    Ok(data)
}

/// `spread=node.labels.rack`, of which the label is kept.
pub(crate) fn preference(text: &str) -> Result<String, String> {
    match text.split_once('=') {
        Some(("spread", label)) if !label.is_empty() => Ok(label.to_owned()),
        _ => Err("expected spread=node.labels.NAME".to_owned()),
    }
}

pub(super) fn fields(text: &str) -> Result<Vec<(&str, &str)>, String> {
    let field = |field: &'_ str| format!("expected NAME=VALUE, not {field}");
    text.split(',')
        .map(|it| it.split_once('=').ok_or_else(|| field(it)))
        .collect()
}

pub(super) fn number<T: FromStr>(text: &str) -> Result<T, String> {
    text.parse()
        .map_err(|_| format!("{text} is not a valid number"))
}

fn read_protocol(text: &str) -> Result<Protocol, String> {
    match text {
        "tcp" => Ok(Protocol::Tcp),
        "udp" => Ok(Protocol::Udp),
        _ => Err("a protocol is tcp or udp".to_owned()),
    }
}

/// The URL of a signing server, alone or as Swarm has it: `protocol=cfssl,url=https://…`.
pub(crate) fn signing_server(text: &str) -> Result<String, String> {
    if !text.contains("url=") {
        return Ok(text.to_owned());
    }
    let mut url = None;
    for part in text.split(',') {
        match part.split_once('=') {
            Some(("protocol", "cfssl")) => {}
            Some(("url", value)) => url = Some(value.to_owned()),
            _ => return Err(format!("{part}: expected protocol=cfssl or url=URL")),
        }
    }
    url.ok_or_else(|| "the external-ca option needs a url= parameter".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn processors_are_read_as_swarm_does() {
        for (text, expected) in [
            ("0.5", 500_000_000),
            ("2", 2_000_000_000),
            (".001", 1_000_000),
        ] {
            assert_eq!(nano_cpus(text), Ok(expected), "{text}");
        }
        for text in ["", ".", "-1", "1e3", "0.0000000001"] {
            assert!(nano_cpus(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_port_is_published_by_the_long_form() {
        let long = publish("published=8080,target=80,protocol=udp").unwrap();
        assert_eq!(long, ingress_port(Some(8080), 80, Protocol::Udp));
        let host = publish("target=80,mode=host,return=dsr").unwrap();
        assert_eq!((host.mode, host.direct_return), (PortMode::Host, true));
        let some = publish("target=80,from=192.0.2.0/24,from=2001:db8::/32").unwrap();
        assert_eq!(some.from, ["192.0.2.0/24", "2001:db8::/32"]);
        for text in [
            "",
            "target=80,protocol=sctp",
            "published=80",
            "target=80,colour=red",
        ] {
            assert!(publish(text).is_err(), "{text}");
        }
    }

    #[test]
    fn networks_and_files_have_fields() {
        let network = network("name=app,alias=db,alias=sql").unwrap();
        assert_eq!(network.aliases, ["db", "sql"]);
        let file = data("source=key,target=/etc/key,mode=0400").unwrap();
        assert_eq!((file.source.as_str(), file.mode), ("key", Some(0o400)));
        assert_eq!(data("key").unwrap().target, None);
        assert!(data("source=key,mode=9").is_err());
        assert_eq!(preference("spread=node.labels.a").unwrap(), "node.labels.a");
    }

    #[test]
    fn time_spans_have_units() {
        assert_eq!(millis("1m30s"), Ok(90_000));
        assert_eq!(millis("1.5h"), Ok(5_400_000));
        assert_eq!(millis("2000µs"), Ok(2));
        assert_eq!(millis("0"), Ok(0));
        assert!(millis("10").is_err());
    }

    /// Released versions read time spans with `humantime`.
    #[test]
    fn time_spans_of_earlier_releases_keep_their_values() {
        let units = "ns nsec nanos us µs usec ms msec millis s sec secs second seconds m min mins minute minutes \
            h hr hrs hour hours d day days w wk wks week weeks M month months y yr yrs year years";
        for unit in units.split(' ') {
            for number in [
                "0",
                "7",
                " 1 0 ",
                "1.5",
                "2 . 25",
                "1h 30",
                "1s007",
                "18446744073",
            ] {
                let text = format!("{number}{unit} ");
                match humantime::parse_duration(&text) {
                    Ok(expected) => assert_eq!(duration(&text), Ok(expected), "{text}"),
                    Err(_) => assert!(number.contains('.'), "{text}"),
                }
            }
        }
        for text in ["", "10", "1.5", "-1s", "soon", "1x", "1m30", "1:30"] {
            let expected = humantime::parse_duration(text).unwrap_err().to_string();
            assert_eq!(millis(text), Err(expected), "{text}");
        }
    }
}
