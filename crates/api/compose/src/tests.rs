//! Tests of whole projects, in memory.

mod bad_input;
mod cluster;
mod keys;
mod oracle;
mod sites;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::{Deployment, Error, Options, Project, load};

const DIRECTORY: &str = "/project";

type Memory = BTreeMap<PathBuf, Vec<u8>>;

/// `compose.yaml`, and further files that each follow a line `#> PATH`.
fn files(text: &str) -> Memory {
    let mut all = Memory::new();
    for part in format!("compose.yaml\n{text}").split("#> ") {
        let (name, content) = part.split_once('\n').unwrap();
        all.insert(Path::new(DIRECTORY).join(name), content.into());
    }
    all.retain(|path, content| !content.is_empty() || !path.ends_with("compose.yaml"));
    all
}

fn options() -> Options {
    Options {
        name: Some("shop".to_owned()),
        directory: DIRECTORY.into(),
        environment: [("HOME".to_owned(), "/users/me".to_owned())].into(),
        ..Options::default()
    }
}

fn project(text: &str) -> Result<Project, Error> {
    load(&options(), &files(text))
}

fn deploy(text: &str) -> Result<Deployment, Error> {
    project(text)?.deployment(&files(text), &crate::Site::default())
}

/// A file whose service `a` has these keys, in flow style, on line 2.
fn service(keys: &str) -> String {
    format!("services:\n  a: {{image: x, {keys}}}\n")
}
