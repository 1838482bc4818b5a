//! Gives a project its meaning on a cluster: names and labels as `docker stack deploy` makes them, and a warning or a
//! refusal for everything that a cluster does differently.

mod binds;
mod build;
mod container;
mod data;
mod directories;
mod mounts;
mod networks;
mod ports;
mod service;
mod template;

use std::collections::BTreeMap;
use std::path::Path;

use api::STACK_LABEL;
use api::cluster::{DataSpec, Labels};

use crate::complete;
use crate::deployment::Deployment;
use crate::files::Files;
use crate::problem::{Cause, Error, Problem, Result};
use crate::project::Project;
use crate::reader::Reader;
use crate::schema::{PROJECT, dns_label};
use crate::shape::{Shape, Support};
use crate::site::Site;
use crate::tree::{Node, Value};

/// Maximum length of a label of DNS.
const MAX_NAME: usize = 63;

impl Project {
    /// The project's objects in a cluster. Reads the files of secrets, configs and relative binds.
    ///
    /// # Errors
    /// When the project asks for something that a cluster cannot do.
    pub fn deployment(&self, files: &dyn Files, site: &Site) -> Result<Deployment, Error> {
        let mut lowering = Lowering {
            reader: Reader::new(files, &self.working_directory),
            site,
            stack: &self.name,
            root: &self.root,
            directory: &self.directory,
            uses: service::Uses::of(&self.root["services"]),
            secrets: BTreeMap::new(),
            configs: BTreeMap::new(),
            deployment: Deployment::default(),
            tie: directories::StatedTie::default(),
            has_input: false,
        };
        let result = lowering.run();
        let ((), warnings) = lowering.reader.finish(result)?;
        let mut deployment = lowering.deployment;
        deployment.spec.secrets = lowering.secrets.into_values().collect();
        deployment.spec.configs = lowering.configs.into_values().collect();
        deployment.warnings = [self.warnings.clone(), warnings].concat();
        deployment.warnings.sort();
        Ok(deployment)
    }
}

struct Lowering<'a> {
    reader: Reader<'a>,
    site: &'a Site,
    stack: &'a str,
    root: &'a Node,
    directory: &'a Path,
    uses: service::Uses<'a>,
    /// By their names in the cluster.
    secrets: BTreeMap<String, DataSpec>,
    configs: BTreeMap<String, DataSpec>,
    deployment: Deployment,
    tie: directories::StatedTie,
    /// Whether the service that is being lowered has a directory of its node that does not seem to be for data.
    has_input: bool,
}

impl Lowering<'_> {
    fn run(&mut self) -> Result<()> {
        let root = self.root;
        self.report_support(root, PROJECT)?;
        if self.reader.has_problems() {
            return Ok(());
        }
        self.networks()?;
        self.data()?;
        let mut names = BTreeMap::new();
        for key in complete::order(&root["services"])? {
            let (node, name) = (&root["services"][key], self.service_name(key));
            let step = match names.insert(name.to_ascii_lowercase(), key) {
                Some(_) => Err(clash(node, "the service name", &name)),
                None => self.service(key, node),
            };
            self.reader.report(step)?;
        }
        Ok(())
    }

    /// Warns of the keys that the schema does not apply, or refuses them. A key that is turned off asks for nothing.
    fn report_support(&mut self, node: &Node, shape: Shape) -> Result<()> {
        for item in node.items() {
            self.report_support(item, shape.child(""))?;
        }
        for (name, child) in node.entries() {
            let is_empty = matches!(&child.value, Value::List(it) if it.is_empty())
                || child.map().is_some_and(BTreeMap::is_empty);
            match shape.key(name).map_or(Support::Applied, |it| it.support) {
                _ if is_empty || child.is_false() => {}
                Support::Applied => self.report_support(child, shape.child(name))?,
                Support::Warned(reason) => self.ignore(child, name, reason),
                Support::Refused(reason) => {
                    let refusal = child.problem(Cause::unsupported(name, reason));
                    self.reader.report(Err(refusal))?;
                }
            }
        }
        Ok(())
    }

    fn ignore(&mut self, node: &Node, what: &str, reason: &str) {
        self.reader
            .warn(&node.at, format!("{what} is ignored: {reason}"));
    }

    /// The labels of an object, with that of the stack.
    fn labels(&self, stated: &Node) -> Labels {
        let mut labels = stated.pairs();
        labels.insert(STACK_LABEL.to_owned(), self.stack.to_owned());
        labels
    }

    fn service_name(&self, key: &str) -> String {
        dns_label(&format!("{}_{key}", self.stack))
    }
}

/// Whether managers take a text as the name of an object, or as an alias.
fn is_name(text: &str) -> bool {
    let is_edge = |it: char| it.is_ascii_alphanumeric();
    let has_letters = text.chars().all(|it| is_edge(it) || "._-".contains(it));
    text.len() <= MAX_NAME && has_letters && text.starts_with(is_edge) && text.ends_with(is_edge)
}

fn check_name(node: &Node, key: &'static str, name: &str) -> Result<()> {
    let expected = "up to 63 letters, digits, `.`, `_` and `-`, with a letter or digit at each end";
    let problem = || Node::new(&node.at, name).expected(key, expected);
    is_name(name).then_some(()).ok_or_else(problem)
}

fn clash(node: &Node, noun: &'static str, name: &str) -> Problem {
    let name = name.to_owned();
    node.problem(Cause::Clash { noun, name })
}

/// The value of a key in one of the text forms of Rust's or netd's types.
fn parse<T: std::str::FromStr>(
    node: &Node,
    key: &'static str,
    expected: &'static str,
) -> Result<Option<T>> {
    let parsed = node.stated().map(|it| it.parse()).transpose();
    parsed.map_err(|_| node.expected(key, expected))
}
