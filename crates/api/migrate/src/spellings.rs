//! The sources of binds may lead to the volumes of a daemon by links or by other mounts.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::data::bound_paths;
use crate::session::Migration;
use crate::step::Step;
use crate::survey::{Machine, Survey};

/// A path may be on a file server that is down.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Paths, each with others that lead to the same files on some node.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Spellings(pub(crate) BTreeMap<String, BTreeSet<String>>);

impl Spellings {
    /// With the stated one.
    pub(crate) fn of<'a>(&'a self, bind: &'a str) -> impl Iterator<Item = &'a Path> {
        let others = self.0.get(bind).into_iter().flatten();
        others.map(Path::new).chain([Path::new(bind)])
    }

    /// Whether a bind has files of the volume in this directory. One of the root is taken for a monitor's.
    pub(crate) fn reaches(&self, bind: &str, volume: &Path) -> bool {
        let mut paths = self.of(bind).filter(|it| it.parent().is_some());
        paths.any(|it| volume.starts_with(it) || it.starts_with(volume))
    }
}

impl Migration {
    /// Those of the binds of both clusters' services, and of dockerd's standalone containers.
    pub(crate) async fn spellings(&self, survey: &Survey) -> Spellings {
        let bound = bound_paths(survey, survey.services.iter().chain(&survey.own));
        let paths = BTreeSet::from_iter(bound.into_iter().map(|it| it.1));
        let ask = async |machine: &Machine| {
            let asked = self.on::<Spellings>(&machine.node, Step::Respell(paths.clone()));
            let reason = match timeout(TIMEOUT, asked).await {
                Ok(Ok(found)) => return found.0,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "a file system does not answer".to_owned(),
            };
            (self.warn)(format!(
                "{}: cannot tell whether binds lead to volumes by links: {reason}",
                machine.node.name
            ));
            BTreeMap::new()
        };
        let nodes = survey.members().filter(|_| !paths.is_empty());
        let mut all = Spellings::default();
        for (path, others) in join_all(nodes.map(|it| ask(it.1)))
            .await
            .into_iter()
            .flatten()
        {
            all.0.entry(path).or_default().extend(others);
        }
        all
    }
}
