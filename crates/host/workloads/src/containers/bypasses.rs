//! The ports of standalone containers that bypass the host's firewall. A bypass belongs to a container's name, and outlives the container.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use model::firewall::{Bypass, Firewall};
use model::{Id, Port, Protocol};
use tracing::error;

use super::record::{self, Record};
use crate::spec::Same as _;

/// In the directory of containers.
const FILE: &str = "bypasses.json";

/// The bypasses of this node's containers, with their file.
#[derive(Debug, Default)]
pub(super) struct StoredBypasses {
    directory: PathBuf,
    all: BTreeSet<Bypass>,
}

impl StoredBypasses {
    /// Also gives a bypass to the ports of the containers that a release before 0.11.0 has had: they have needed no rule so far.
    pub(super) fn load(directory: &Path, containers: &mut [(Id, Record)]) -> Self {
        let file = directory.join(FILE);
        let read = fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?));
        let all = read.unwrap_or_else(|error: io::Error| {
            if error.kind() != io::ErrorKind::NotFound {
                error!(file = %file.display(), %error, "cannot read the bypasses: the ports of all containers obey the firewall");
            }
            BTreeSet::new()
        });
        let mut stored = Self {
            directory: directory.to_owned(),
            all,
        };
        for (id, record) in containers
            .iter_mut()
            .filter(|(_, record)| !record.knows_firewall)
        {
            stored.all.extend(of_container(record));
            let saved = stored.save(&stored.all).and_then(|()| {
                record.knows_firewall = true;
                record::save(&directory.join(id.to_string()), record)
            });
            if let Err(error) = saved {
                error!(%id, %error, "cannot store the bypasses of a container: the next start tries again");
            }
        }
        stored
    }

    pub(super) const fn all(&self) -> &BTreeSet<Bypass> {
        &self.all
    }

    pub(super) fn firewall(&self, name: &str, number: (Port, Protocol)) -> Firewall {
        if self.all.contains(&Bypass::new(name, number)) {
            Firewall::Bypass
        } else {
            Firewall::Obey
        }
    }

    /// Takes other bypasses only if they can be stored.
    pub(super) fn replace(&mut self, next: BTreeSet<Bypass>) -> io::Result<()> {
        if next != self.all {
            self.save(&next)?;
            self.all = next;
        }
        Ok(())
    }

    fn save(&self, all: &BTreeSet<Bypass>) -> io::Result<()> {
        record::write(&self.directory, (FILE, true), all)
    }
}

/// A bypass for each number that a container has or states.
pub(super) fn of_container(record: &Record) -> impl Iterator<Item = Bypass> {
    let ports = record.ports.iter().chain(&record.spec.ports);
    ports.filter_map(|port| {
        let number = Port::try_from(i64::from(port.port?)).ok()?;
        Some(Bypass::new(&record.name, (number, port.protocol.same())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_from_before_the_upgrade_get_a_bypass_and_only_once() {
        let directory = tempfile::tempdir().unwrap();
        let spec = r#"{"Task": {}, "Ports": [{"Port": 8080, "Target": 80, "Protocol": "tcp"}]}"#;
        for (id, name, knows_firewall) in [(1, "old", false), (2, "new", true)] {
            let (image, created) = (images::Digest::of(b""), std::time::UNIX_EPOCH.into());
            let spec = serde_json::from_str(spec).unwrap();
            let mut record = Record::new(name.to_owned(), &image, created, spec);
            record.knows_firewall = knows_firewall;
            record::save(&directory.path().join(Id::new(id).to_string()), &record).unwrap();
        }
        let start = || {
            StoredBypasses::load(
                directory.path(),
                &mut record::load(directory.path()).unwrap(),
            )
        };
        let number = (8080_i64.try_into().unwrap(), Protocol::Tcp);
        let expected = BTreeSet::from([Bypass::new("old", number)]);
        assert_eq!(*start().all(), expected);
        assert_eq!(*start().all(), expected);
        start().replace(BTreeSet::new()).unwrap();
        assert_eq!(start().firewall("old", number), Firewall::Obey);
    }
}
