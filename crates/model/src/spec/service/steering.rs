//! Labels for the preference of near backends, and for the rate of published ports.

use super::{BadService, PublishSpec, ServiceSpec};
use crate::steering::{Prefer, Rate};

impl ServiceSpec {
    /// The label of [`Self::prefer`].
    pub const PREFER: &str = "netd.prefer";
    /// The label with the rate of the published ports that have none of their own.
    pub const RATE: &str = "netd.rate";

    /// The backends that get new connections first.
    #[must_use]
    pub fn prefer(&self) -> Prefer {
        let prefer = self.label(Self::PREFER).and_then(|it| it.parse().ok());
        prefer.unwrap_or_default()
    }

    /// The rate of one of its published ports.
    #[must_use]
    pub fn rate(&self, port: &PublishSpec) -> Option<Rate> {
        port.rate.or_else(|| self.label(Self::RATE)?.parse().ok())
    }

    /// Whether it has the label [`Self::RATE`].
    #[must_use]
    pub fn has_default_rate(&self) -> bool {
        self.label(Self::RATE).is_some()
    }

    pub(super) fn check_steering(&self) -> Result<(), BadService> {
        let is_prefer = |it: &str| it.parse::<Prefer>().is_ok();
        self.check_label(Self::PREFER, is_prefer, "`node`, `zone` or `node,zone`")?;
        let is_rate = |it: &str| it.parse::<Rate>().is_ok();
        self.check_label(Self::RATE, is_rate, "a rate such as 100/s or 10/m")
    }
}
