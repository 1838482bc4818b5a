//! Sources of non-determinism in decisions.

use control::Time;

/// A host's clock and random numbers. The caller provides them, so that simulations can repeat a run.
pub trait Host: std::fmt::Debug + Send + Sync + 'static {
    /// The host's wall clock, which may jump.
    fn now(&self) -> Time;

    /// A unique random number.
    fn random(&self) -> u128;
}
