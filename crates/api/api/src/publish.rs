//! Published ports in their text forms.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use crate::cluster::{OptionError, without_brackets};
use crate::{ContainerPort, Protocol};

impl ContainerPort {
    /// Reads a port binding of Docker's API. The target is `80/tcp`; the address may be empty for all; the host's port may
    /// be a range, of which one port is taken, or empty or 0 for any.
    ///
    /// # Errors
    /// When a part has another form.
    pub fn from_binding(target: &str, address: &str, host_port: &str) -> Result<Self, OptionError> {
        match Self::from_parts(target, address, host_port)?.as_slice() {
            [port] => Ok(port.clone()),
            _ => Err(OptionError::Port(target.to_owned())),
        }
    }

    /// Reads `--publish`: `ADDRESS:PORT:TARGET/PROTOCOL`, of which only the target is necessary. Both ports may be ranges.
    ///
    /// # Errors
    /// When the text has another form.
    pub fn from_publish(text: &str) -> Result<Vec<Self>, OptionError> {
        let (rest, target) = text.rsplit_once(':').unwrap_or(("", text));
        let (address, host_port) = rest.rsplit_once(':').unwrap_or(("", rest));
        Self::from_parts(target, address, host_port)
    }

    fn from_parts(target: &str, address: &str, host_port: &str) -> Result<Vec<Self>, OptionError> {
        let (targets, protocol) = target.split_once('/').unwrap_or((target, ""));
        let protocol = match protocol.to_ascii_lowercase().as_str() {
            "" | "tcp" => Protocol::Tcp,
            "udp" => Protocol::Udp,
            _ => return Err(OptionError::Protocol(protocol.to_owned())),
        };
        let invalid = |_| OptionError::Address(address.to_owned());
        let address = Some(without_brackets(address)).filter(|it| !it.is_empty());
        let address = address.map(str::parse::<IpAddr>).transpose();
        let address = address.map_err(invalid)?;
        let targets = range(targets)?;
        let published = Some(host_port).filter(|it| !["", "0"].contains(it));
        let published = published.map(range).transpose()?;
        let last_port = match &published {
            Some(ports) if ports.len() == targets.len() => None,
            Some(ports) if targets.len() == 1 => Some(*ports.end()),
            Some(_) => return Err(OptionError::Ranges),
            None => None,
        };
        let mut published = published.into_iter().flatten();
        let port = |target| Self {
            address,
            port: published.next(),
            last_port,
            target,
            protocol,
        };
        Ok(targets.map(port).collect())
    }
}

/// `80` or `80-90`.
fn range(text: &str) -> Result<RangeInclusive<u16>, OptionError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(first..=last),
        _ => Err(OptionError::Port(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_option_means_the_bindings_that_dockers_client_makes_of_it() {
        for (text, bindings) in [
            ("80", &[("80/tcp", "", "")][..]),
            ("0:53/UDP", &[("53/udp", "", "")]),
            ("127.0.0.1::80", &[("80", "127.0.0.1", "0")]),
            ("[::1]:8080:80", &[("80", "::1", "8080")]),
            ("::1:8080:80", &[("80", "::1", "8080")]),
            ("8000-8010:80", &[("80", "", "8000-8010")]),
            ("1-2:80-81", &[("80", "", "1"), ("81", "", "2")]),
        ] {
            let binding = |it: &(_, _, _)| ContainerPort::from_binding(it.0, it.1, it.2).unwrap();
            let expected: Vec<_> = bindings.iter().map(binding).collect();
            assert_eq!(ContainerPort::from_publish(text), Ok(expected), "{text}");
        }
        let any = ContainerPort::from_binding("80/udp", "::1", "8000-8010").unwrap();
        let numbers = (any.port, any.last_port, any.target, any.protocol);
        assert_eq!(numbers, (Some(8000), Some(8010), 80, Protocol::Udp));
        assert_eq!(any.address, "::1".parse().ok());
    }

    #[test]
    fn other_forms_are_refused() {
        for bad in "x 0 1:2:3:4 a.b:1:2 1-3:1-2 3-1 80/sctp 65536 80:".split(' ') {
            assert!(ContainerPort::from_publish(bad).is_err(), "{bad}");
        }
        assert!(ContainerPort::from_binding("80-81/tcp", "", "").is_err());
    }
}
