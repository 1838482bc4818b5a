//! Compose files to specifications of a stack.
//!
//! [`load`] reads, interpolates and merges the files into a [`Project`], which is what `docker compose config` shows.
//! [`Project::deployment`] gives it its meaning on a cluster. Files come through [`Files`] and variables through
//! [`Options`]: nothing here touches the file system, the environment or a clock.
//!
//! The stages are `yaml`, `variables`, `canonical` (by the table in `schema`), `merge`, `complete` and `lower`.

#![forbid(unsafe_code)]

mod amend;
mod canonical;
mod complete;
mod deployment;
mod documents;
mod files;
mod lists;
mod load;
mod lower;
mod merge;
mod problem;
mod project;
mod reader;
mod scalar;
mod schema;
mod shape;
mod short;
mod site;
mod tree;
mod variables;
mod yaml;

#[cfg(test)]
mod tests;

pub use deployment::{Build, Condition, Dependency, Deployment, Externals, Pull, Service};
pub use files::{FileKind, Files, Metadata};
pub use load::{Options, load, project_name};
pub use problem::{Cause, Error, Location, Problem, Warning};
pub use project::Project;
pub use site::{DataDirectories, Site};
