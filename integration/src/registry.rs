//! Debian's `docker-registry` on a node of a lab.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::lab::Lab;
use crate::process::Process;
use crate::{command, wait};

const PATIENCE: Duration = Duration::from_secs(60);

/// A registry without TLS.
#[derive(Debug)]
pub struct Registry {
    server: Process,
    namespace: String,
    address: SocketAddr,
    log: PathBuf,
}

impl Registry {
    /// Starts a registry on a node, at one of the node's addresses. Its files are in `registry` of the lab's
    /// directory; with a file `htpasswd` there it asks for logins.
    ///
    /// # Errors
    /// Without the package docker-registry.
    pub fn start(lab: &Lab, node: &str, address: SocketAddr) -> Result<Self> {
        let directory = lab.file("registry");
        fs::create_dir_all(&directory)?;
        let users = directory.join("htpasswd");
        let login = if users.exists() {
            format!(
                "auth: {{htpasswd: {{realm: lab, path: {}}}}}\n",
                users.display()
            )
        } else {
            String::new()
        };
        let settings = directory.join("config.yml");
        let storage = directory.join("storage");
        let text = format!(
            "version: 0.1\nlog: {{level: error}}\nstorage: {{filesystem: {{rootdirectory: {}}}}}\nhttp: {{addr: \"{address}\"}}\n",
            storage.display()
        );
        fs::write(&settings, text + &login)?;
        let settings = settings.display().to_string();
        let namespace = lab.namespace(node);
        let server = Process::spawn_inside(
            &namespace,
            Path::new("docker-registry"),
            &["serve".to_owned(), settings.clone()],
            &directory.join("log"),
            &settings,
        )?;
        Ok(Self {
            server,
            namespace,
            address,
            log: directory.join("log"),
        })
    }

    /// Uploads an archive of `docker save`; returns the name by which nodes pull the image.
    ///
    /// # Errors
    /// Without the package skopeo, or when the registry does not answer.
    pub fn push(&self, archive: &Path, name: &str) -> Result<String> {
        let image = format!("{}/{name}", self.address);
        let source = format!("docker-archive:{}", archive.display());
        let target = format!("docker://{image}");
        let push = ["copy", "--dest-tls-verify=false", &source, &target];
        wait::until(PATIENCE, "the registry takes an image", || {
            command::run_inside(&self.namespace, "skopeo", &push).is_ok()
        })?;
        Ok(image)
    }

    /// The number of blobs that this lab's registries have sent.
    ///
    /// # Errors
    /// When their log cannot be read.
    pub fn downloads(&self) -> Result<usize> {
        let is_download = |line: &&str| line.contains("\"GET /v2/") && line.contains("/blobs/");
        Ok(fs::read_to_string(&self.log)?
            .lines()
            .filter(is_download)
            .count())
    }

    /// Ends the registry.
    ///
    /// # Errors
    /// When it does not end.
    pub fn stop(self) -> Result<()> {
        ensure!(self.server.terminate(PATIENCE), "the registry does not end");
        Ok(())
    }
}

/// Pulls and extracts an image on a node with skopeo and umoci; returns the directory.
///
/// # Errors
/// Without these programs.
pub fn unpack(lab: &Lab, node: &str, image: &str) -> Result<PathBuf> {
    let directory = lab.file("unpacked");
    let text = directory.display();
    let (source, target) = (format!("docker://{image}"), format!("oci:{text}/layout:it"));
    let run = |program, args: &[&str]| command::run_inside(&lab.namespace(node), program, args);
    fs::create_dir_all(&directory)?;
    run(
        "skopeo",
        &["copy", "--src-tls-verify=false", &source, &target],
    )?;
    let (layout, bundle) = (format!("{text}/layout:it"), format!("{text}/bundle"));
    run("umoci", &["unpack", "--image", &layout, &bundle])?;
    Ok(directory)
}
