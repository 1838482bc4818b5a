//! Bodies of answers, and their indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::{Catalog, CatalogNode};
use serde::Serialize;
use serde_json::{Value, json};

use super::query::{Filter, Question, Resource, compile};
use super::view::{Entry, Service, View};
use super::wire::{self, NodeServices, Row};

/// The release of Consul whose answers these are. Some clients choose their requests by it.
const VERSION: &str = "1.7.3";

/// The answer to a [`Question`]. Clones share the body.
#[derive(Clone, Debug)]
pub struct Answer {
    /// `X-Consul-Index`.
    pub index: u64,
    /// JSON; `None` for the status 404.
    pub body: Option<Arc<[u8]>>,
    /// The indexes of the parts of the view from which the body was made.
    sources: [u64; 2],
}

impl Answer {
    /// Answers from the present view.
    #[must_use]
    pub fn new(view: &View, question: &Question) -> Self {
        let filter = &question.filter;
        Self {
            index: view.index,
            body: Selection { view, filter }.render(&question.resource),
            sources: sources(view, &question.resource),
        }
    }

    /// Catches up with the view; returns whether the body, and with it the index, has changed.
    pub fn refresh(&mut self, view: &View, question: &Question) -> bool {
        if self.sources == sources(view, &question.resource) {
            return false;
        }
        let next = Self::new(view, question);
        let is_changed = next.body != self.body;
        if is_changed {
            *self = next;
        } else {
            self.sources = next.sources;
        }
        is_changed
    }
}

/// The answer of `agent/self` on the node with this identifier; `None` while the catalog lacks it.
#[must_use]
pub fn agent(catalog: &Catalog, node: &str, datacenter: &str) -> Option<Value> {
    let node = catalog.nodes.iter().find(|it| it.id == node)?;
    Some(json!({
        "Config": {"Datacenter": datacenter, "NodeName": node.name, "NodeID": node.id, "Version": VERSION},
        "Member": {"Name": node.name, "Addr": node.address},
        "Meta": node.labels,
    }))
}

fn sources(view: &View, resource: &Resource) -> [u64; 2] {
    let services = match resource {
        Resource::Service(name) | Resource::Health(name) | Resource::ServiceChecks(name) => {
            view.services.get(name).map_or(0, |it| it.index)
        }
        Resource::Nodes | Resource::Key => 0,
        Resource::Services | Resource::Node(_) | Resource::NodeChecks(_) | Resource::Checks(_) => {
            view.index
        }
    };
    [view.nodes_index, services]
}

/// The entries that pass a filter.
#[derive(Clone, Copy)]
struct Selection<'a> {
    view: &'a View,
    filter: &'a Filter,
}

impl<'a> Selection<'a> {
    fn render(self, resource: &Resource) -> Option<Arc<[u8]>> {
        let (view, datacenter) = (self.view, &self.view.datacenter);
        let named = |name: &String| self.rows(view.services.get(name));
        Some(match resource {
            Resource::Services => self.json(&self.tags()),
            Resource::Service(name) => self.list(named(name).map(Row::flat)),
            Resource::Health(name) => self.list(named(name).map(Row::health)),
            Resource::ServiceChecks(name) => self.list(named(name).map(Row::check)),
            Resource::Nodes => self.list(self.nodes().map(|it| wire::node(it, datacenter))),
            Resource::Node(name) => self.json(&view.node(name).map(|node| {
                let rows = self.rows_on(name);
                let services = rows.map(|it| (it.instance.value.id.as_str(), it.service()));
                NodeServices {
                    node: wire::node(node, datacenter),
                    services: services.collect(),
                }
            })),
            Resource::NodeChecks(name) => {
                let own = view.node(name).map(wire::node_check).into_iter();
                self.list(own.chain(self.rows_on(name).map(Row::check)))
            }
            Resource::Checks(status) => {
                let of_services = self.rows(view.services.values()).map(Row::check);
                let all = self.nodes().map(wire::node_check).chain(of_services);
                self.list(all.filter(|it| status == "any" || status == it.status))
            }
            Resource::Key => return None,
        })
    }

    /// The tags of each service.
    fn tags(self) -> BTreeMap<&'a str, BTreeSet<&'a String>> {
        let names = self.filter.names.as_deref().and_then(compile);
        let services = self.view.services.values();
        let services =
            services.filter(|it| names.as_ref().is_none_or(|names| names.is_match(&it.name)));
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for Row { name, instance, .. } in services.flat_map(|it| self.rows([it])) {
            all.entry(name).or_default().extend(&instance.value.tags);
        }
        all
    }

    fn nodes(self) -> impl Iterator<Item = &'a Entry<CatalogNode>> {
        let nodes = self.view.nodes.values();
        nodes.filter(move |it| self.has_meta(&it.value))
    }

    fn rows_on(self, node: &str) -> impl Iterator<Item = Row<'a>> {
        let rows = self.rows(self.view.services.values());
        rows.filter(move |it| it.node.value.name.eq_ignore_ascii_case(node))
    }

    fn rows(
        self,
        services: impl IntoIterator<Item = &'a Service>,
    ) -> impl Iterator<Item = Row<'a>> {
        let rows = services.into_iter().flat_map(move |service| {
            service.instances.iter().filter_map(move |instance| {
                Some(Row {
                    name: &service.name,
                    instance,
                    node: self.view.node(&instance.value.node)?,
                    datacenter: &self.view.datacenter,
                })
            })
        });
        rows.filter(move |row| {
            let instance = &row.instance.value;
            let has_tag = |tag: &String| instance.tags.iter().any(|it| it.to_lowercase() == *tag);
            (instance.is_passing || !self.filter.is_passing)
                && self.filter.tags.iter().all(has_tag)
                && self.has_meta(&row.node.value)
        })
    }

    fn has_meta(self, node: &CatalogNode) -> bool {
        let mut wanted = self.filter.node_meta.iter();
        wanted.all(|(key, value)| node.labels.get(key) == Some(value))
    }

    fn list(self, all: impl Iterator<Item: Serialize>) -> Arc<[u8]> {
        self.json(&all.collect::<Vec<_>>())
    }

    fn json(self, value: &impl Serialize) -> Arc<[u8]> {
        let text = if self.filter.is_pretty {
            serde_json::to_vec_pretty(value)
        } else {
            serde_json::to_vec(value)
        };
        text.expect("all keys are strings").into()
    }
}
