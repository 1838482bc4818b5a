//! The releases of a stack.

use std::collections::BTreeMap;

use model::Id;
use model::spec::ServiceSpec;
use serde::{Deserialize, Serialize};

use super::{Config, Meta, Network, Secret, Service};
use crate::Time;

/// The result of one deploy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// From 1.
    pub number: u64,
    pub time: Time,
    /// The client, for people.
    pub author: String,
    /// The image of each service by its name; empty for a program of the host.
    pub images: BTreeMap<String, String>,
    pub outcome: Outcome,
    /// Its [`SavedRevision`]; `None` if the stack was too large.
    pub revision: Option<Id>,
    /// The hold of its deploy, until that has finished. A deploy without a hold has the identifier 0.
    pub deploy: Option<Id>,
    /// The generations that its deploy has given the services, by their names.
    pub generations: BTreeMap<String, u64>,
    /// The release before it, as long as its deploy has changed nothing. A refused deploy has this until the next command.
    pub same_as: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Its deploy has further steps to take.
    Applying,
    /// All services have their specifications, and the tasks have not settled.
    Settling,
    /// All of it has run.
    Good,
    /// With the reason.
    Failed(String),
    /// Another deploy or a rollback has come before it had an outcome.
    Unfinished,
    /// It was good, and a rollback has gone to an earlier release.
    Undone,
}

/// The contents of a release. They are an object of their own, since each renewal of a hold rewrites the history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SavedRevision {
    pub id: Id,
    pub meta: Meta,
    pub revision: Revision,
}

/// The objects of a stack at one moment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Revision {
    pub services: Vec<ServiceSpec>,
    /// Its own networks, and the external ones that its services use.
    pub networks: Vec<Network>,
    pub secrets: Vec<Secret>,
    pub configs: Vec<Config>,
    /// For each service with unnamed volumes, by its name.
    #[serde(default)]
    pub unnamed_volumes: BTreeMap<String, UnnamedVolumes>,
    /// The services that had run once, as jobs do.
    #[serde(default)]
    pub completed: Vec<String>,
}

/// The unnamed volumes of a service, for one that takes its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnnamedVolumes {
    pub holder: Id,
    pub paths: Vec<String>,
}

impl UnnamedVolumes {
    pub(crate) fn of(service: &Service) -> Option<Self> {
        let (holder, paths) = (service.volume_holder(), service.unnamed_volumes.clone());
        (!paths.is_empty()).then_some(Self { holder, paths })
    }
}
