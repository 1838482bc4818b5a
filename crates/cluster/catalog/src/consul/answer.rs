//! Bodies of answers, and their indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use api::{Catalog, CatalogNode};
use serde::Serialize;
use serde_json::{Value, json};

use super::expression::Expression;
use super::query::{Filter, Question, Resource};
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
}

impl Answer {
    /// Answers from the present view.
    #[must_use]
    pub fn new(view: &View, question: &Question) -> Self {
        let filter = &question.filter;
        let expression = filter
            .expression
            .as_ref()
            .and_then(|it| Expression::parse(it).ok());
        let selection = Selection {
            view,
            filter,
            expression: expression.as_ref(),
        };
        Self {
            index: index(view, &question.resource),
            body: selection.render(&question.resource),
        }
    }

    /// Catches up with the view; returns whether the index has changed.
    pub fn refresh(&mut self, view: &View, question: &Question) -> bool {
        let is_changed = self.index != index(view, &question.resource);
        if is_changed {
            *self = Self::new(view, question);
        }
        is_changed
    }
}

/// The answer of `agent/members`.
#[must_use]
pub fn members(catalog: &Catalog, datacenter: &str) -> Value {
    const ALIVE: u8 = 1;
    const FAILED: u8 = 4;
    let member = |it: &CatalogNode| {
        let status = if it.is_up { ALIVE } else { FAILED };
        json!({"Name": it.name, "Addr": it.address, "Status": status, "Tags": {"dc": datacenter, "id": it.id}})
    };
    catalog.nodes.iter().map(member).collect()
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

/// It does not depend on filters or on earlier bodies, which differ between nodes.
fn index(view: &View, resource: &Resource) -> u64 {
    match resource {
        Resource::Service(name) | Resource::Health(name) | Resource::ServiceChecks(name) => view
            .services
            .get(name)
            .map_or(view.removal_index, |it| it.index),
        Resource::Nodes => view.nodes_index,
        Resource::Key => 1,
        Resource::Services
        | Resource::Node(_)
        | Resource::NodeServices(_)
        | Resource::NodeChecks(_)
        | Resource::AgentServices(_)
        | Resource::AgentChecks(_)
        | Resource::Checks(_) => view.index,
    }
}

/// The entries that pass a filter.
#[derive(Clone, Copy)]
struct Selection<'a> {
    view: &'a View,
    filter: &'a Filter,
    expression: Option<&'a Expression>,
}

impl<'a> Selection<'a> {
    fn render(self, resource: &Resource) -> Option<Arc<[u8]>> {
        let (view, datacenter) = (self.view, &self.view.datacenter);
        let named =
            |name: &String| self.nearest_first(self.rows(view.services.get(name)), |it| it.node);
        Some(match resource {
            Resource::Services => self.json(&self.tags()),
            Resource::Service(name) => self.list(named(name).map(Row::flat)),
            Resource::Health(name) => self.list(named(name).map(Row::health)),
            Resource::ServiceChecks(name) => self.list(named(name).map(Row::check)),
            Resource::Nodes => self.list(
                self.nearest_first(self.nodes(), |it| *it)
                    .map(|it| wire::node(it, datacenter)),
            ),
            Resource::Node(name) => self.json(&self.with_node(name, self.services_on(name))),
            Resource::NodeServices(name) => self
                .json(&self.with_node(name, Vec::from_iter(self.services_on(name).into_values()))),
            Resource::AgentServices(name) => self.json(&self.services_on(name)),
            Resource::AgentChecks(name) => {
                let checks = self
                    .rows_on(name)
                    .map(Row::check)
                    .filter(|it| self.passes(it));
                self.json(&BTreeMap::from_iter(
                    checks.map(|it| (it.check_id.clone(), it)),
                ))
            }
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

    fn passes(self, object: &impl Serialize) -> bool {
        self.expression.is_none_or(|it| it.matches(&json!(object)))
    }

    /// Round-trip times are unknown here, so only the node in `near` itself is near.
    fn nearest_first<T>(
        self,
        all: impl Iterator<Item = T>,
        node: fn(&T) -> &'a Entry<CatalogNode>,
    ) -> std::vec::IntoIter<T> {
        let mut all = Vec::from_iter(all);
        all.sort_by_key(|it| !node(it).value.name.eq_ignore_ascii_case(&self.filter.near));
        all.into_iter()
    }

    fn with_node<T>(self, name: &str, services: T) -> Option<NodeServices<'a, T>> {
        Some(NodeServices {
            node: wire::node(self.view.node(name)?, &self.view.datacenter),
            services,
        })
    }

    fn services_on(self, node: &str) -> BTreeMap<&'a str, wire::Service<'a>> {
        let all = self
            .rows_on(node)
            .map(|it| (it.instance.value.id.as_str(), it.service()));
        all.filter(|(_, it)| self.passes(it)).collect()
    }

    /// The tags of each service.
    fn tags(self) -> BTreeMap<&'a str, BTreeSet<&'a String>> {
        let rows = self.rows(self.view.services.values());
        let mut all = BTreeMap::<_, BTreeSet<_>>::new();
        for Row { name, instance, .. } in rows.filter(|it| self.passes(&it.flat())) {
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
        self.json(&all.filter(|it| self.passes(it)).collect::<Vec<_>>())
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
