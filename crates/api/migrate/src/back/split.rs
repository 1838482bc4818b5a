//! A lost node must keep only the services with data on it down. The others become a group of their own, and return.

use std::collections::BTreeSet;

use super::volumes::{check_data_nodes, check_silent_writers};
use crate::journal::{Group, Member};
use crate::survey::Survey;

impl Group {
    /// Takes out the services that need no lost node, unless those are all or none. Users of one volume stay together.
    pub(super) fn split_off_reachable(&mut self, survey: &Survey) -> Option<Self> {
        self.split_off(|name, it| is_reachable((name, it), survey))
    }

    pub(super) fn needs_lost_node(&self, survey: &Survey) -> bool {
        !self
            .services
            .iter()
            .all(|it| is_reachable((it.0, it.1), survey))
    }

    fn split_off(&mut self, is_reachable: impl Fn(&str, &Member) -> bool) -> Option<Self> {
        let mut free = self.clone();
        free.services.retain(|name, it| is_reachable(name, it));
        loop {
            let (all, count) = (self.services.iter(), free.services.len());
            let waiting = all.filter(|it| !free.services.contains_key(it.0));
            let held = BTreeSet::from_iter(waiting.flat_map(|it| &it.1.volumes).map(|it| &it.name));
            free.services
                .retain(|_, it| it.volumes.iter().all(|it| !held.contains(&it.name)));
            if free.services.len() == count {
                break;
            }
        }
        if free.services.is_empty() || free.services.len() == self.services.len() {
            return None;
        }
        self.services
            .retain(|it, _| !free.services.contains_key(it));
        Some(free)
    }
}

fn is_reachable(service: (&str, &Member), survey: &Survey) -> bool {
    check_data_nodes(service.1, true, survey)
        .and_then(|()| check_silent_writers(service, survey))
        .is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::journal::{Phase, VolumeCopy};

    /// The services that return without n2. Each is its name and its volumes, as `NAME@NODE`.
    fn free(services: &[&str]) -> Vec<String> {
        let copy = |word: &str| {
            let (name, node) = word.split_once('@').unwrap();
            VolumeCopy {
                node: node.to_owned(),
                source: name.to_owned(),
                name: name.to_owned(),
                unnamed_at: None,
                had_files: true,
            }
        };
        let member = |text: &&str| {
            let mut words = text.split(' ');
            let name = words.next().unwrap().to_owned();
            let volumes = words.map(copy).collect();
            (
                name,
                Member {
                    volumes,
                    ..Member::default()
                },
            )
        };
        let mut group = Group {
            stacks: BTreeSet::new(),
            phase: Phase::Returning,
            has_taken: true,
            is_leaving: true,
            stops: Vec::new(),
            stops_first: true,
            services: services.iter().map(member).collect(),
        };
        let free = group.split_off(|_, it| it.volumes.iter().all(|it| it.node != "n2"));
        let free = Vec::from_iter(free.into_iter().flat_map(|it| it.services.into_keys()));
        assert_eq!(free.len() + group.services.len(), services.len());
        free
    }

    #[test]
    fn services_wait_with_those_whose_volumes_they_share() {
        let all = [
            "agent logs@n1 logs@n2",
            "db rows@n1",
            "dump old@n1",
            "ship logs@n1 old@n1",
            "web",
        ];
        assert_eq!(free(&all), ["db", "web"]);
        assert!(free(&["db rows@n1", "web"]).is_empty());
        assert!(free(&["db rows@n2"]).is_empty());
    }
}
