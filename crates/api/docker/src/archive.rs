//! Files of containers: `docker cp`.

use api::FileStat;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;

const STAT: &str = "x-docker-container-path-stat";

/// Type and permissions of a file as Go numbers them.
fn go_mode(mode: u32) -> u32 {
    const TYPES: [(u32, u32); 6] = [
        (0o040_000, 1 << 31),
        (0o120_000, 1 << 27),
        (0o060_000, 1 << 26),
        (0o010_000, 1 << 25),
        (0o140_000, 1 << 24),
        (0o020_000, 1 << 26 | 1 << 21),
    ];
    const BITS: [(u32, u32); 3] = [(0o4000, 1 << 23), (0o2000, 1 << 22), (0o1000, 1 << 20)];
    let kind = TYPES.iter().find(|(kind, _)| mode & 0o170_000 == *kind);
    let bits = BITS.iter().filter(|(bit, _)| mode & bit != 0);
    let bits: u32 = bits.map(|(_, bit)| bit).sum();
    (mode & 0o777) | bits | kind.map_or(0, |(_, bits)| *bits)
}

fn header(stat: &FileStat) -> [(&'static str, String); 1] {
    let stat = json!({
        "name": stat.name,
        "size": stat.size,
        "mode": go_mode(stat.mode),
        "mtime": stat.modified,
        "linkTarget": stat.target,
    });
    [(STAT, STANDARD.encode(stat.to_string()))]
}

fn place(parameters: &Parameters) -> Result<&str> {
    let path = parameters.get("path");
    path.ok_or_else(|| Error::invalid("bad parameter: path cannot be empty"))
}

pub(crate) async fn stat(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let stat = engine.client.stat_file(&name, place(&parameters)?).await?;
    Ok(header(&stat).into_response())
}

pub(crate) async fn read(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Result<Response> {
    let place = place(&parameters)?;
    let stat = engine.client.stat_file(&name, place).await?;
    let archive = engine.client.read_files(&name, place).await?;
    let kind = [("content-type", "application/x-tar")];
    Ok((header(&stat), kind, Body::new(archive)).into_response())
}

pub(crate) async fn write(
    State(engine): State<Engine>,
    Path(name): Path<String>,
    parameters: Parameters,
    archive: Body,
) -> Result<StatusCode> {
    let (place, archive) = (place(&parameters)?, api::archive(archive));
    // A file never replaces a directory, whatever `noOverwriteDirNonDir` says.
    if parameters.is_set("copyUIDGID") {
        engine.client.write_own_files(&name, place, archive).await?;
    } else {
        engine.client.write_files(&name, place, archive).await?;
    }
    Ok(StatusCode::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_those_of_go() {
        assert_eq!(go_mode(0o100_644), 0o644);
        assert_eq!(go_mode(0o041_777), 1 << 31 | 1 << 20 | 0o777);
        assert_eq!(go_mode(0o120_777), 1 << 27 | 0o777);
    }
}
