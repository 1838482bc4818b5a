//! The contexts of the docker command line.

use std::path::{Path, PathBuf};
use std::{env, fs};

use api::Client;
use serde_json::Value;

use super::tls::{self, Files};
use super::{token, variable};
use crate::failure::Failure;

/// The context without files, which stands for this machine.
const DEFAULT: &str = "default";

/// The configuration of the docker command line.
pub(crate) fn directory() -> Option<PathBuf> {
    variable("DOCKER_CONFIG")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".docker")))
}

/// The host that `docker` would use, unless it is this machine: that has a dockerd, if anything.
pub(super) fn current() -> Result<Option<Client>, Failure> {
    if let Some(host) = variable("DOCKER_HOST") {
        return host
            .starts_with("ssh://")
            .then(|| super::client(host.into()))
            .transpose();
    }
    let chosen = || {
        Some(
            read(&directory()?.join("config.json"))?["currentContext"]
                .as_str()?
                .to_owned(),
        )
    };
    let name = variable("DOCKER_CONTEXT")
        .or_else(chosen)
        .filter(|it| !it.is_empty());
    Ok(name
        .map(|it| client(&it))
        .transpose()?
        .filter(|it| !it.is_local()))
}

pub(super) fn client(name: &str) -> Result<Client, Failure> {
    if name == DEFAULT {
        return Ok(Client::new(api::path::SOCKET));
    }
    let store = directory().unwrap_or_default().join("contexts");
    let entries = fs::read_dir(store.join("meta"))
        .into_iter()
        .flatten()
        .flatten();
    let found = entries
        .filter_map(|it| Some((it.file_name(), read(&it.path().join("meta.json"))?)))
        .find(|(_, it)| it["Name"] == name);
    let (id, meta) = found.ok_or_else(|| {
        Failure::Over(format!(
            "no such context: {name}; `docker context ls` lists them"
        ))
    })?;
    let endpoint = &meta["Endpoints"]["docker"];
    let host = endpoint["Host"]
        .as_str()
        .ok_or_else(|| Failure::Over(format!("context {name} has no host")))?;
    let Some(address) = host.strip_prefix("tcp://") else {
        return super::client(host.into());
    };
    if endpoint["SkipTLSVerify"] == true {
        return Err(Failure::Over(format!(
            "context {name} has skip-tls-verify, and netctl checks all certificates: give the context a `ca` instead"
        )));
    }
    let file =
        |name| Some(store.join("tls").join(&id).join("docker").join(name)).filter(|it| it.exists());
    match (file("ca.pem"), file("cert.pem").zip(file("key.pem"))) {
        // Only `http://` sends a token without TLS, and only to loopback.
        (None, None) => Ok(Client::over_tcp(address, None)),
        (ca, identity) => tls::client(address, &Files { ca, identity }, token()),
    }
}

fn read(file: &Path) -> Option<Value> {
    serde_json::from_slice(&fs::read(file).ok()?).ok()
}
