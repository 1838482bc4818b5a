//! Conversions between wire specs and stored specs.

mod container;
mod kept;
mod to_wire;

pub use container::kept as container;
pub use kept::{BadSpec, local_task};
pub use kept::{network, node, port_limits, service, subnet};
pub use to_wire::wire_task;
pub use to_wire::{platform, wire_node, wire_service};

use std::time::{Duration, SystemTime};

use api::Timestamp;
use control::Time;
use model::Id;

/// The network of the nodes themselves, as containers of services name it.
const HOST: &str = "host";

pub fn timestamp(time: Time) -> Timestamp {
    Timestamp(SystemTime::UNIX_EPOCH + Duration::from_millis(time.0))
}

/// A network's name; its identifier once it is gone.
pub fn network_name(state: &control::State, id: Id) -> String {
    let network = state.get::<control::Network>(id);
    network.map_or_else(|| id.to_string(), |it| it.spec.name.to_string())
}

/// Conversion to the equivalent type of another crate.
pub trait Same<T> {
    /// Converts the value.
    fn same(self) -> T;
}

macro_rules! same {
    ($($wire:ty, $kept:ty: $($value:ident)*;)*) => {$(
        impl Same<$kept> for $wire {
            fn same(self) -> $kept {
                match self {
                    $(<$wire>::$value => <$kept>::$value,)*
                }
            }
        }

        impl Same<$wire> for $kept {
            fn same(self) -> $wire {
                match self {
                    $(<$kept>::$value => <$wire>::$value,)*
                }
            }
        }
    )*};
}

same! {
    api::Protocol, model::Protocol: Tcp Udp;
    api::PortMode, model::PublishMode: Ingress Host;
    api::cluster::EndpointMode, model::EndpointMode: Vip RoundRobin;
    api::cluster::Role, model::spec::Role: Worker Manager;
    api::cluster::Availability, model::spec::Availability: Active Pause Drain;
    api::cluster::RestartCondition, model::spec::RestartCondition: None OnFailure Any;
    api::cluster::FailureAction, model::spec::FailureAction: Pause Continue Rollback;
    api::cluster::BlockLimitKind, model::spec::BlockLimitKind: Weight ReadBytes WriteBytes Reads Writes;
    api::cluster::UpdateOrder, model::spec::UpdateOrder: StopFirst StartFirst;
}

impl Same<model::spec::Mode> for api::cluster::Mode {
    fn same(self) -> model::spec::Mode {
        match self {
            Self::Replicated { replicas } => model::spec::Mode::Replicated { replicas },
            Self::Global => model::spec::Mode::Global,
            Self::ReplicatedJob { concurrent, total } => {
                model::spec::Mode::ReplicatedJob { concurrent, total }
            }
            Self::GlobalJob => model::spec::Mode::GlobalJob,
        }
    }
}

impl Same<api::cluster::Mode> for model::spec::Mode {
    fn same(self) -> api::cluster::Mode {
        match self {
            Self::Replicated { replicas } => api::cluster::Mode::Replicated { replicas },
            Self::Global => api::cluster::Mode::Global,
            Self::ReplicatedJob { concurrent, total } => {
                api::cluster::Mode::ReplicatedJob { concurrent, total }
            }
            Self::GlobalJob => api::cluster::Mode::GlobalJob,
        }
    }
}
