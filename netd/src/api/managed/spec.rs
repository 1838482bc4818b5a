//! Conversions between wire specs and stored specs.

mod container;
mod kept;
mod to_wire;

pub(crate) use container::kept as container;
pub(crate) use kept::{BadSpec, local_task};
pub(super) use kept::{network, node, service, subnet};
pub(crate) use to_wire::wire_task;
pub(super) use to_wire::{platform, wire_node, wire_service};

/// The network of the nodes themselves, as containers of services name it.
const HOST: &str = "host";

/// Conversion to the equivalent type of another crate.
pub(super) trait Same<T> {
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
