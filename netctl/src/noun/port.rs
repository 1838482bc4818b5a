//! Published ports: their table, and filters by service and protocol.

use api::{Port, PortMode, Protocol};

use crate::cell;
use crate::output::{Row, Shown, Width};

/// Which published ports are listed.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Filter {
    /// Only ports of this service
    #[arg(long, value_name = "NAME")]
    service: Option<String>,
    /// Only ports of this protocol: tcp or udp
    #[arg(long, value_name = "NAME", ignore_case = true, value_parser = ["tcp", "udp"])]
    protocol: Option<String>,
}

impl Filter {
    /// Whether `port` is listed.
    pub(crate) fn takes(&self, port: &Port) -> bool {
        let protocol = port.protocol.as_str();
        self.service.as_ref().is_none_or(|s| *s == port.service)
            && self
                .protocol
                .as_ref()
                .is_none_or(|p| p.eq_ignore_ascii_case(protocol))
    }
}

impl Shown for Port {
    fn example() -> Self {
        Self {
            id: "8080/tcp".to_owned(),
            name: "web".to_owned(),
            service: "web".to_owned(),
            port: 8080,
            target: 8080,
            protocol: Protocol::Tcp,
            algorithm: "mh".to_owned(),
            affinity: 600,
            mode: PortMode::Ingress,
            nodes: Vec::new(),
            addresses: Vec::new(),
            r#return: "via".to_owned(),
            from: Vec::new(),
            rate: None,
            handover: Some("standby".to_owned()),
            firewall: "obey".to_owned(),
            backends: 2,
            active: Some(1),
        }
    }
}

/// Formats the publish mode, with nodes and address if restricted: `host n1,n2 192.0.2.1`.
fn place(port: &Port) -> String {
    let addresses: Vec<String> = port.addresses.iter().map(ToString::to_string).collect();
    let words = [
        port.mode.as_str().to_owned(),
        port.nodes.join(","),
        addresses.join(","),
        port.handover.clone().unwrap_or_default(),
    ];
    let words: Vec<String> = words.into_iter().filter(|word| !word.is_empty()).collect();
    words.join(" ")
}

impl Row for Port {
    const HEADERS: &'static [&'static str] = &[
        "PORT",
        "SERVICE",
        "TARGET",
        "ALGORITHM",
        "AFFINITY",
        "MODE",
        "RETURN",
        "BACKENDS",
        "ACTIVE",
        "FROM",
        "RATE",
        "FIREWALL",
    ];

    fn cells(&self, width: Width) -> Vec<String> {
        let mut cells = vec![
            self.id.clone(),
            self.service.clone(),
            self.target.to_string(),
            self.algorithm.clone(),
            cell::seconds(self.affinity),
            place(self),
            self.r#return.clone(),
            self.backends.to_string(),
            cell::optional(self.active),
            cell::shorten(cell::list(&self.from), width),
            cell::optional(self.rate.as_ref()),
            cell::text(&self.firewall),
        ];
        // A rule whose number is not served.
        if self.target == 0 {
            cells[1] = cell::text(&self.service);
            cells[2..7].fill(cell::text(""));
            if self.firewall == "bypass" {
                cells[11] = format!("bypass for {}", self.name);
            }
        }
        cells
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}
