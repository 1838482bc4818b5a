//! The application in `examples/shop`, for labs, which reach no registry.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;

use crate::lab::Lab;
use crate::{binaries, command};

macro_rules! files {
    ($($name:literal),*) => { [$(($name, include_str!(concat!("../../examples/shop/", $name)))),*] };
}

const FILES: [(&str, &str); 6] = files![
    ".env",
    "app.pl",
    "compose.yaml",
    "db_password.txt",
    "nginx.conf",
    "schema.sql"
];

/// `SHOP_PORT` in `.env`.
const PORT: u16 = 8000;

/// Copies the example into the lab's directory, gives a manager its images, and returns the Compose file.
///
/// # Errors
/// Without the packages busybox-static, nginx and postgresql.
pub fn prepare(lab: &Lab, manager: &str) -> Result<PathBuf> {
    let directory = lab.file("shop");
    fs::create_dir_all(&directory)?;
    for (name, text) in FILES {
        fs::write(directory.join(name), text)?;
    }
    let chdir = format!("--chdir={}", directory.display());
    let socket = format!("NETCTL_SOCKET={}", lab.socket(manager).display());
    let netctl = binaries::find("netctl")?.display().to_string();
    let script = include_str!("shop.sh");
    command::run(
        "env",
        &[&chdir, &socket, "sh", "-c", script, "shop.sh", &netctl],
    )?;
    Ok(directory.join("compose.yaml"))
}

/// The address of the shop on a node.
///
/// # Errors
/// When the lab has no such node.
pub fn url(lab: &Lab, node: &str) -> Result<String> {
    Ok(format!("http://{}", SocketAddr::new(lab.vtep(node)?, PORT)))
}
