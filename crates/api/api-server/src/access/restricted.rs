//! [`NodeApi`] for a client with a role.

use std::sync::Arc;

use api::operations::*;
use api::{AccessRole, ClientError};
use axum::http::StatusCode;

use super::filter::Filter;
use super::rules::{OF_NODES, RULES};
use super::{refusal, updates};

/// The rights of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Grant {
    Role(AccessRole),
    /// Another node of the cluster.
    Node,
    /// Another node that runs a task with the label `netd.api=discover`.
    NodeWithTask,
}

impl Grant {
    /// Refuses an operation that needs a higher role.
    pub(super) fn require(self, needed: AccessRole, operation: &str) -> Result<(), ClientError> {
        let message = match self {
            Self::Node | Self::NodeWithTask if OF_NODES.contains(&operation) => return Ok(()),
            Self::Node => format!(
                "{operation} is refused: the node runs no task with the label netd.api=discover"
            ),
            Self::Role(_) | Self::NodeWithTask if self.role() >= needed => return Ok(()),
            Self::Role(_) | Self::NodeWithTask => {
                let (needed, own) = (needed.as_str(), self.role().as_str());
                format!(
                    "this request needs the role {needed}, and this client has the role {own} (API operation {operation}); use a token or certificate with the role {needed}"
                )
            }
        };
        Err(refusal(StatusCode::FORBIDDEN, message))
    }

    /// The role for which answers are filtered.
    const fn role(self) -> AccessRole {
        match self {
            Self::Role(role) => role,
            Self::Node | Self::NodeWithTask => AccessRole::Discover,
        }
    }

    pub(super) fn restrict(self, api: SharedApi) -> SharedApi {
        if self == Self::Role(AccessRole::Admin) {
            return api;
        }
        Arc::new(Restricted { api, grant: self })
    }
}

/// The part of an API that a role may use, with filtered answers.
#[must_use]
pub fn restrict(api: SharedApi, role: AccessRole) -> SharedApi {
    Grant::Role(role).restrict(api)
}

#[derive(Debug)]
struct Restricted {
    api: SharedApi,
    /// Never that of `admin`.
    grant: Grant,
}

/// Calls the operation; the three whose permission depends on their arguments go through `updates`.
macro_rules! call {
    ($api:expr, update_service($($argument:ident)*)) => {
        Box::pin(updates::service($api, $($argument),*))
    };
    ($api:expr, apply_stack($($argument:ident)*)) => {
        Box::pin(updates::stack($api, $($argument),*))
    };
    ($api:expr, update_node($($argument:ident)*)) => {
        Box::pin(updates::node($api, $($argument),*))
    };
    ($api:expr, $name:ident($($argument:ident)*)) => {
        $api.$name($($argument),*)
    };
}

macro_rules! check {
    ($($(#[$doc:meta])* fn $name:ident $([$case:ident: $of:ty = $all:expr])? ($($place:ident $argument:ident: $type:ty),*)
        -> $form:ident $output:ty = $method:ident $route:literal $limit:ident;)*) => {
        impl NodeApi for Restricted {$(
            fn $name<'a>(&'a self, $($case: $of,)? $($argument: $type),*) -> Pending<'a, $output> {
                let permitted = self.grant.require(RULES.$name, stringify!($name));
                let answer = permitted.map(|()| -> Pending<'a, $output> {
                    call!(&*self.api, $name($($case)? $($argument)*))
                });
                filtered(answer, self.grant.role(), <$output as Filter>::filter)
            }
        )*}
    };
}

api::operations!(check);

fn filtered<'a, T: Send + 'a>(
    answer: Result<Pending<'a, T>, ClientError>,
    role: AccessRole,
    filter: fn(&mut T, AccessRole),
) -> Pending<'a, T> {
    Box::pin(async move {
        let mut answer = answer?.await?;
        filter(&mut answer, role);
        Ok(answer)
    })
}
