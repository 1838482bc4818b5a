//! Client for netd's local API on its unix socket.

use std::io::{BufReader, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::{http, wait};

/// Time limit of a request.
const LIMIT: Duration = Duration::from_secs(5);

/// Sends a GET request for a path below `/netd/v1/`, such as `status`.
///
/// # Errors
/// When the connection fails, or the response is not 200 with a JSON body.
pub fn get(socket: &Path, path: &str) -> Result<Value> {
    call(socket, "GET", path, "")
}

/// Sends a POST request, for example to `endpoints/web-1/drain`.
///
/// # Errors
/// As [`get`].
pub fn post(socket: &Path, path: &str) -> Result<Value> {
    call(socket, "POST", path, "")
}

/// Sends a POST request with the specification of an object, for example to `services`.
///
/// # Errors
/// As [`get`].
pub fn create(socket: &Path, path: &str, spec: &Value) -> Result<Value> {
    call(socket, "POST", path, &spec.to_string())
}

fn call(socket: &Path, method: &str, path: &str, body: &str) -> Result<Value> {
    let asked = || format!("ask {} for {path}", socket.display());
    let mut stream = UnixStream::connect(socket).with_context(asked)?;
    let limit = wait::scaled(LIMIT);
    stream.set_read_timeout(Some(limit)).with_context(asked)?;
    let target = format!("/netd/v1/{path}");
    let headers = format!("Connection: close\r\nContent-Length: {}\r\n", body.len());
    http::write_request(&mut stream, method, &target, &headers).with_context(asked)?;
    stream.write_all(body.as_bytes()).with_context(asked)?;
    let answer = http::read_response(&mut BufReader::new(stream)).with_context(asked)?;
    if answer.status != 200 {
        bail!(
            "{}: {} {}",
            asked(),
            answer.status,
            String::from_utf8_lossy(&answer.body)
        );
    }
    serde_json::from_slice(&answer.body).with_context(asked)
}
