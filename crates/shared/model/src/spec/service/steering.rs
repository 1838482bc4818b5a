//! Labels for the preference of near backends, and for the rate and the clients of published ports.

use super::{BadService, PublishSpec, ServiceSpec};
use crate::Sources;
use crate::steering::{Handover, Prefer, Rate};

impl ServiceSpec {
    /// The label of [`Self::prefer`].
    pub const PREFER: &str = "netd.prefer";
    /// The label with the rate of all published ports.
    pub const RATE: &str = "netd.rate";
    /// The label with the clients of all published ports.
    pub const PORTS_FROM: &str = "netd.ports.from";

    /// The backends that get new connections first.
    #[must_use]
    pub fn prefer(&self) -> Prefer {
        let prefer = self.label(Self::PREFER).and_then(|it| it.parse().ok());
        prefer.unwrap_or_default()
    }

    /// The value of [`Handover::LABEL`].
    #[must_use]
    pub fn handover(&self) -> Option<Handover> {
        Handover::parse(self.label(Handover::LABEL)?)
    }

    /// The rate of one of its published ports.
    #[must_use]
    pub fn rate(&self, port: &PublishSpec) -> Option<Rate> {
        let label = self.label(Self::RATE).and_then(|text| text.parse().ok());
        match port.rate.zip(label) {
            Some((own, label)) if port.is_within_labels => Some(own.lower(label)),
            Some(_) | None => port.rate.or(label),
        }
    }

    /// The clients of one of its published ports; none for all. Two lists without a common client leave only the node itself.
    #[must_use]
    pub fn clients(&self, port: &PublishSpec) -> Sources {
        let label = self
            .label(Self::PORTS_FROM)
            .filter(|_| port.from.is_empty() || port.is_within_labels);
        let label: Sources = label.and_then(|text| text.parse().ok()).unwrap_or_default();
        label
            .intersection(&port.from)
            .unwrap_or_else(Sources::loopback)
    }

    /// Whether it has the label [`Self::PORTS_FROM`].
    #[must_use]
    pub fn has_default_clients(&self) -> bool {
        self.label(Self::PORTS_FROM).is_some()
    }

    /// Whether it has the label [`Self::RATE`].
    #[must_use]
    pub fn has_default_rate(&self) -> bool {
        self.label(Self::RATE).is_some()
    }

    pub(super) fn check_steering(&self) -> Result<(), BadService> {
        let is_prefer = |it: &str| it.parse::<Prefer>().is_ok();
        self.check_label(Self::PREFER, is_prefer, "`node`, `zone` or `node,zone`")?;
        self.check_label(
            Handover::LABEL,
            |it| Handover::parse(it).is_some(),
            "`standby` or `active`",
        )?;
        let is_list = |it: &str| it.parse::<Sources>().is_ok_and(|it| !it.is_empty());
        self.check_label(
            Self::PORTS_FROM,
            is_list,
            "1 to 64 prefixes, such as `192.0.2.0/24, 2001:db8::/32`",
        )?;
        let is_rate = |it: &str| it.parse::<Rate>().is_ok();
        self.check_label(Self::RATE, is_rate, "a rate such as 100/s or 10/m")
    }
}
