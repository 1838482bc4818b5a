//! Finds the files, the variables and the name of a project, and runs the stages of loading.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::canonical::Scope;
use crate::files::Files;
use crate::problem::{Cause, Error, Location, Result};
use crate::project::Project;
use crate::reader::{Reader, resolve};
use crate::tree::Node;
use crate::variables::{NAME_VARIABLE, Section, Variables, interpolate};
use crate::{complete, documents};

const DEFAULT_FILES: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
const OVERRIDE_FILES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];
const STANDARD_INPUT: &str = "-";

/// The inputs of [`load`] besides the files.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The stack's name. Without one: `COMPOSE_PROJECT_NAME`, the `name` in the files, or the name of their directory.
    pub name: Option<String>,
    /// The files, in the order in which they merge. Without any: `COMPOSE_FILE`, or the default names in `directory` or
    /// above it. `-` is passed to [`Files::read`] unchanged, and its paths are relative to `directory`.
    pub files: Vec<PathBuf>,
    /// The working directory; absolute.
    pub directory: PathBuf,
    /// The base of relative paths, of `.env` and of the search for default files; by default that of the first file.
    pub project_directory: Option<PathBuf>,
    /// Files of variables that replace the project's `.env`.
    pub env_files: Vec<PathBuf>,
    /// Active profiles, or `*` for all. Without any: `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// Services that the user has named, as in the files: their profiles are active, too.
    pub services: Vec<String>,
    /// The client's variables. `HOME` replaces `~`.
    pub environment: BTreeMap<String, String>,
}

/// Reads a project.
///
/// # Errors
/// When a file cannot be read or does not follow the Compose Specification.
pub fn load(options: &Options, files: &dyn Files) -> Result<Project, Error> {
    let mut reader = Reader::new(files, &options.directory);
    let project = read(&mut reader, options);
    let (project, warnings) = reader.finish(project)?;
    Ok(Project {
        warnings,
        ..project
    })
}

/// The name of a project that [`load`] may refuse. Files that cannot be parsed are left out.
#[must_use]
pub fn project_name(options: &Options, files: &dyn Files) -> Option<String> {
    let mut reader = Reader::new(files, &options.directory);
    let (paths, directory, variables) = locate(&mut reader, options).ok()?;
    let parsed = paths
        .iter()
        .filter_map(|it| documents::parse(&mut reader, &Location::default(), it).ok());
    let documents = Vec::from_iter(parsed.flatten());
    name(
        &mut reader,
        options,
        &Vec::from_iter(&documents),
        (&directory, &variables),
    )
    .ok()
}

fn name(
    reader: &mut Reader<'_>,
    options: &Options,
    documents: &[&Node],
    (directory, variables): (&Path, &Variables),
) -> Result<String> {
    let given = options.name.as_ref().or(variables.get(NAME_VARIABLE));
    if let Some(name) = given.filter(|it| !it.is_empty()) {
        return Ok(name.clone());
    }
    let stated = documents
        .iter()
        .map(|it| &it["name"])
        .rfind(|it| !it.is_null());
    let mut stated = stated.cloned().unwrap_or_default();
    interpolate(reader, (&mut stated, Section::Other), variables)?;
    let last = directory.file_name().unwrap_or_default().to_string_lossy();
    Ok(normalize(
        &stated.stated().unwrap_or_else(|| last.into_owned()),
    ))
}

fn read(reader: &mut Reader<'_>, options: &Options) -> Result<Project> {
    let (paths, directory, mut variables) = locate(reader, options)?;
    let mut files = Vec::new();
    for path in paths {
        let documents = documents::parse(reader, &Location::default(), &path)?;
        files.push((path, documents));
    }
    let documents = files.iter().flat_map(|(_, documents)| documents);
    let name = name(
        reader,
        options,
        &Vec::from_iter(documents),
        (&directory, &variables),
    )?;
    if name.is_empty() || name.len() > 61 || normalize(&name) != name.to_ascii_lowercase() {
        let expected = "up to 61 letters, digits, `_` and `-`, beginning with a letter or digit";
        let name = Node::new(&Location::default(), name.as_str());
        return Err(name.expected("name of the stack", expected));
    }
    variables.insert(NAME_VARIABLE.to_owned(), name.clone());
    let scope = Scope {
        directory: &directory,
        variables: &variables,
    };
    let mut root = documents::combine(reader, files, scope, &mut Vec::new())?;
    if !reader.has_problems() {
        let mut profiles = options.profiles.clone();
        if profiles.is_empty() {
            profiles.extend(split(&variables, "COMPOSE_PROFILES", ",").map(str::to_owned));
        }
        root.set("name", name.as_str());
        complete::select(reader, &mut root, &profiles, &options.services)?;
        complete::complete(reader, &mut root, scope)?;
    }
    Ok(Project {
        name,
        warnings: Vec::new(),
        root,
        values: std::mem::take(&mut reader.values).into_iter().collect(),
        directory,
        working_directory: options.directory.clone(),
    })
}

/// The files, the project's directory and its variables.
///
/// `.env` of the working directory may name the files. That of the project's directory then adds to it.
fn locate(
    reader: &mut Reader<'_>,
    options: &Options,
) -> Result<(Vec<PathBuf>, PathBuf, Variables)> {
    let here = options.directory.as_path();
    let absolute = |path: &Path| match path.to_str() {
        Some(STANDARD_INPUT) => path.to_owned(),
        _ => resolve(here, path),
    };
    let mut env_files: Vec<_> = options.env_files.iter().map(|it| absolute(it)).collect();
    if env_files.is_empty() {
        let listed = split(&options.environment, "COMPOSE_ENV_FILES", ",");
        env_files.extend(listed.map(|it| resolve(here, it)));
    }
    let read_env = |reader: &mut Reader<'_>, directory: &Path, variables: &Variables| {
        let scope = Scope {
            directory,
            variables,
        };
        documents::variables(reader, (&Location::default(), &env_files), scope)
    };
    let mut paths: Vec<_> = options.files.iter().map(|it| absolute(it)).collect();
    let mut variables = options.environment.clone();
    let is_searched = paths.is_empty();
    let stated = options
        .project_directory
        .as_ref()
        .map(|it| resolve(here, it));
    let start = stated.as_deref().unwrap_or(here);
    if is_searched {
        variables = read_env(reader, start, &variables)?;
        let separator = variables.get("COMPOSE_PATH_SEPARATOR");
        let separator = separator
            .filter(|it| !it.is_empty())
            .map_or(":", String::as_str);
        paths.extend(split(&variables, "COMPOSE_FILE", separator).map(|it| absolute(it.as_ref())));
    }
    if paths.is_empty() {
        paths = default_files(reader, start)?;
    }
    let first = paths.iter().find(|it| it.is_absolute());
    let directory = stated
        .as_deref()
        .or_else(|| first?.parent())
        .unwrap_or(here)
        .to_owned();
    if !is_searched || (directory != start && env_files.is_empty()) {
        variables = read_env(reader, &directory, &variables)?;
    }
    Ok((paths, directory, variables))
}

fn split<'a>(
    all: &'a Variables,
    name: &str,
    separator: &'a str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let parts = all.get(name).map_or("", String::as_str).split(separator);
    parts.map(str::trim).filter(|it| !it.is_empty())
}

fn default_files(reader: &mut Reader<'_>, start: &Path) -> Result<Vec<PathBuf>> {
    for directory in start.ancestors() {
        let mut first_of = |names: [&str; 4]| {
            let mut found = names.map(|it| directory.join(it)).to_vec();
            found.retain(|it| reader.files.metadata(it).is_ok());
            if let [first, second, ..] = found.as_slice() {
                let (first, second) = (
                    reader.shown(first).display(),
                    reader.shown(second).display(),
                );
                reader.warn(
                    &Location::default(),
                    format!("{first} is read, {second} is not"),
                );
            }
            found.into_iter().next()
        };
        if let Some(main) = first_of(DEFAULT_FILES) {
            return Ok([main].into_iter().chain(first_of(OVERRIDE_FILES)).collect());
        }
    }
    Err(Location::default().problem(Cause::NoFile(start.display().to_string())))
}

/// The name of a project as Docker Compose makes it of any text.
fn normalize(text: &str) -> String {
    let mut name = text.to_ascii_lowercase();
    name.retain(|it| it.is_ascii_alphanumeric() || "_-".contains(it));
    name.trim_start_matches(['_', '-']).to_owned()
}
