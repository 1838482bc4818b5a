//! The one engine for Go templates: those of services, secrets and configs, log tags, `--format` and `netctl watch`.

#![forbid(unsafe_code)]

mod bounded;
mod docker;
mod index;
mod log_tag;

pub use bounded::{MAX_OUTPUT_BYTES, parse, render};
pub use docker::DOCKER_FUNCTIONS;
pub use gtmpl_ng::{Context, Func, FuncError, Template, Value};
pub use log_tag::{LogOrigin, check_log_tag};
