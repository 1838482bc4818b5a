//! Reads files into one tree: interpolation, `extends`, `include`, and the merge of documents.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use crate::canonical::{Checker, Scope};
use crate::files::FileKind;
use crate::merge::{merge, settle};
use crate::problem::{Cause, Location, Result};
use crate::reader::{MAX_DEPTH, Reader};
use crate::schema::{PROJECT, SERVICE, SERVICES};
use crate::tree::{NODE_BYTES, Node, Value};
use crate::variables::{self, Format, Section, Variables};
use crate::yaml;
use crate::{amend, lists};

/// The documents of a file that is named at `at`.
pub(crate) fn parse(reader: &mut Reader<'_>, at: &Location, path: &Path) -> Result<Vec<Node>> {
    let (text, file) = reader.text(at, path)?;
    let documents = yaml::parse(reader, &text, &file)?;
    if documents.is_empty() {
        return Err(file.problem(Cause::Syntax("the file is empty")));
    }
    Ok(documents)
}

/// The variables of `outer`, and those of the files that it lacks. Without files `.env` of the directory is read.
pub(crate) fn variables(
    reader: &mut Reader<'_>,
    (at, files): (&Location, &[PathBuf]),
    outer: Scope<'_>,
) -> Result<Variables> {
    let default = [outer.directory.join(".env")];
    // Python's virtual environments often have this name.
    let found = reader.files.metadata(&default[0]);
    let has_default = found.is_ok_and(|it| it.kind != FileKind::Directory);
    let files = if files.is_empty() && has_default {
        &default
    } else {
        files
    };
    let mut all = Variables::new();
    for path in files {
        let layers = [outer.variables];
        variables::read_file(reader, (at, path), Format::Compose, &layers, &mut all)?;
    }
    for (name, value) in outer.variables {
        reader.spend(at, NODE_BYTES + name.len() + value.len())?;
        all.insert(name.clone(), value.clone());
    }
    Ok(all)
}

/// Merges the documents of files. `including` has the files whose `include` leads here.
pub(crate) fn combine(
    reader: &mut Reader<'_>,
    files: Vec<(PathBuf, Vec<Node>)>,
    scope: Scope<'_>,
    including: &mut Vec<PathBuf>,
) -> Result<Node> {
    let mut project = Node::default();
    for (path, documents) in files {
        including.push(path.clone());
        for mut document in documents {
            variables::interpolate(reader, (&mut document, Section::File), scope.variables)?;
            if reader.has_problems() {
                continue;
            }
            Checker { reader, scope }.check(&mut document, PROJECT, "the file")?;
            let mut included = Node::default();
            for entry in document.take("include").items() {
                let mut other = include(reader, entry, scope, including)?;
                warn_of_repeats(reader, &included, &other);
                other.take("name");
                merge(&mut included, other, PROJECT);
            }
            if let Some(services) = document.child("services") {
                extend_all(reader, services, &included["services"], (&path, scope))?;
            }
            merge(&mut project, included, PROJECT);
            let earlier = lists::stated(&project);
            merge(&mut project, document, PROJECT);
            if let Some(stack) = scope.variables.get(variables::NAME_VARIABLE) {
                amend::apply(&mut project, stack);
            }
            lists::warn_of_wider(reader, &earlier, &project);
        }
        including.pop();
    }
    if !reader.has_problems() {
        settle(reader, &mut project, PROJECT)?;
    }
    Ok(project)
}

fn warn_of_repeats(reader: &mut Reader<'_>, earlier: &Node, later: &Node) {
    for (name, service) in later["services"].entries() {
        let first = &earlier["services"][name];
        if !first.is_null() && first.at != service.at {
            let text = format!("service {name} is in two included files, which are merged");
            reader.warn(&service.at, text);
        }
    }
}

fn include(
    reader: &mut Reader<'_>,
    entry: &Node,
    outer: Scope<'_>,
    including: &mut Vec<PathBuf>,
) -> Result<Node> {
    let paths = |key| -> Vec<PathBuf> { entry[key].texts().iter().map(PathBuf::from).collect() };
    let mut files = Vec::new();
    for path in paths("path") {
        if let Some(first) = including.iter().position(|it| *it == path) {
            let chain = including[first..].iter().chain([&path]);
            let chain = chain.map(|it| reader.shown(it).display().to_string());
            let (key, chain) = ("include", chain.collect());
            return Err(entry.problem(Cause::Cycle { key, chain }));
        }
        if including.len() >= MAX_DEPTH {
            return Err(entry.problem(Cause::Limit("include is nested more than 32 levels deep")));
        }
        let documents = parse(reader, &entry.at, &path)?;
        files.push((path, documents));
    }
    let first = files.first().and_then(|(path, _)| path.parent());
    let first = first.ok_or_else(|| entry.problem(Cause::Missing("path")))?;
    let directory = entry["project_directory"].text().map_or(first, Path::new);
    let directory = &directory.to_owned();
    let own = (&entry.at, &paths("env_file")[..]);
    let variables = &variables(reader, own, Scope { directory, ..outer })?;
    let scope = Scope {
        directory,
        variables,
    };
    combine(reader, files, scope, including)
}

fn extend_all(
    reader: &mut Reader<'_>,
    services: &mut Node,
    included: &Node,
    (path, scope): (&Path, Scope<'_>),
) -> Result<()> {
    let mut bases = Bases {
        reader,
        variables: scope.variables,
        included,
        files: BTreeMap::new(),
        chain: Vec::new(),
    };
    let mut extended = Vec::new();
    for (name, service) in services.entries().filter(|(_, it)| it.has("extends")) {
        extended.push((
            name.to_owned(),
            bases.resolve((path, services), name, &service.at)?,
        ));
    }
    for (name, service) in extended {
        services.set(&name, service.value);
    }
    Ok(())
}

/// The search for the services that others extend.
struct Bases<'a, 'r> {
    reader: &'a mut Reader<'r>,
    variables: &'a Variables,
    /// The services that the document includes.
    included: &'a Node,
    /// The services of other files.
    files: BTreeMap<PathBuf, Rc<Node>>,
    chain: Vec<(PathBuf, String)>,
}

impl Bases<'_, '_> {
    /// A service that is named at `at`, merged over its bases.
    fn resolve(
        &mut self,
        (path, services): (&Path, &Node),
        name: &str,
        at: &Location,
    ) -> Result<Node> {
        let link = (path.to_owned(), name.to_owned());
        if let Some(first) = self.chain.iter().position(|it| *it == link) {
            let chain = self.chain[first..].iter().chain([&link]);
            let (key, chain) = ("extends", chain.map(|(_, name)| name.clone()).collect());
            return Err(at.problem(Cause::Cycle { key, chain }));
        }
        if self.chain.len() >= MAX_DEPTH {
            return Err(at.problem(Cause::Limit("extends is nested more than 32 levels deep")));
        }
        let is_own_file = self.chain.first().is_none_or(|(first, _)| first == path);
        let found = match services.has(name) {
            true => &services[name],
            false if is_own_file && self.included.has(name) => &self.included[name],
            false => return Err(at.problem(Cause::unknown("service", name, services.keys()))),
        };
        let mut service = self.reader.copy(at, found)?;
        let extends = service.take("extends");
        if extends.is_null() {
            return Ok(service);
        }
        let base = extends["service"].text();
        let base = base.ok_or_else(|| extends.problem(Cause::Missing("service")))?;
        self.chain.push(link);
        let mut base = match extends["file"].text().map(Path::new) {
            Some(other) => {
                let services = self.services_of(other, &extends.at)?;
                self.resolve((other, &services), base, &extends.at)?
            }
            None => self.resolve((path, services), base, &extends.at)?,
        };
        self.chain.pop();
        merge(&mut base, Node::new(at, service.value), SERVICE);
        Ok(base)
    }

    fn services_of(&mut self, path: &Path, at: &Location) -> Result<Rc<Node>> {
        if let Some(known) = self.files.get(path) {
            return Ok(known.clone());
        }
        let scope = Scope {
            directory: path.parent().unwrap_or(path),
            variables: self.variables,
        };
        let reader = &mut *self.reader;
        let mut all = Node::new(at, Value::Null);
        for mut document in parse(reader, at, path)? {
            let mut services = document.take("services");
            variables::interpolate(reader, (&mut services, Section::Services), scope.variables)?;
            Checker { reader, scope }.check(&mut services, SERVICES, "services")?;
            merge(&mut all, services, SERVICES);
        }
        let all = Rc::new(all);
        self.files.insert(path.to_owned(), all.clone());
        Ok(all)
    }
}
