//! netd in dockerd's place: the behaviour that images, stacks and tools rely on.

mod build;
mod containers;
mod fields;
mod host;
mod networks;
mod registries;
mod runtime;
mod services;
