//! One login on a machine, which carries the connections to its netd.
//!
//! A forwarded socket is the quickest way. A server may refuse that, and a user may reach netd only by sudo. Each connection is then
//! a session of the same login, whose input and output `bridge.pl` joins to the socket.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::Stdio;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};

use super::Machine;

/// Reports how the user reaches the socket `$1`. It lasts until its input is closed, so it also ends when netctl is killed.
const SCRIPT: &str = r#"echo; if test -w "$1"; then echo netd:ready; elif sudo -n test -S "$1" 2>/dev/null; then echo netd:sudo; else echo netd:absent; exit; fi; exec cat"#;
/// The names of the sockets in the login's directory.
const FORWARDED: &str = "netd";
const CONTROL: &str = "ssh";

pub(super) struct Login {
    process: Child,
    pub(super) route: Route,
}

#[derive(Clone)]
pub(super) enum Route {
    Forwarded(PathBuf),
    Session { control: PathBuf, by_sudo: bool },
}

impl Login {
    pub(super) async fn start(machine: &Machine) -> io::Result<Self> {
        // The path of a socket has at most 104 bytes, and ssh adds 17 to that of its own.
        let directory = tempfile::TempDir::with_prefix_in("netctl-", "/tmp")?.keep();
        let [forwarded, control] = [FORWARDED, CONTROL].map(|name| directory.join(name));
        let mut process = Command::new("sh")
            .args(["-c", r#"ssh "$@"; rm -r "$0""#])
            .arg(directory)
            .arg(format!("-L{}:{}", forwarded.display(), machine.socket))
            .arg(format!("-oControlPath={}", control.display()))
            .args([
                "-oControlMaster=yes",
                "-oControlPersist=no",
                "-oLogLevel=error",
            ])
            .args(machine.arguments(&["sh", "-c", SCRIPT, "sh", &machine.socket]))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Commands send their last requests after Ctrl-C.
            .process_group(0)
            .spawn()?;
        let report = read_report(process.stdout.as_mut().expect("it is piped")).await?;
        let route = match report.as_deref() {
            Some("ready") if answers(UnixStream::connect(&forwarded).await?).await => {
                Route::Forwarded(forwarded)
            }
            Some(word @ ("ready" | "sudo")) => Route::Session {
                control,
                by_sudo: word == "sudo",
            },
            Some(_) => {
                return Err(io::Error::other(format!(
                    "{} is missing there, or the user may not open the socket: start netd, or log in as root, as a member of the socket's group, or with sudo without a password",
                    machine.socket
                )));
            }
            None => return Err(io::Error::other(machine.advice())),
        };
        Ok(Self { process, route })
    }

    pub(super) fn has_ended(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(None))
    }
}

impl Route {
    pub(super) async fn connect(&self, machine: &Machine) -> io::Result<UnixStream> {
        let (control, by_sudo) = match self {
            Self::Forwarded(socket) => {
                return UnixStream::connect(socket).await.map_err(io::Error::other);
            }
            Self::Session { control, by_sudo } => (control, *by_sudo),
        };
        let command = [
            "sudo",
            "-n",
            "perl",
            "-e",
            include_str!("bridge.pl"),
            &machine.socket,
        ];
        let (near, far) = std::os::unix::net::UnixStream::pair()?;
        // The session ends when the returned stream is closed.
        Command::new("ssh")
            .arg(format!("-oControlPath={}", control.display()))
            .args(["-oControlMaster=no", "-oLogLevel=quiet"])
            .args(machine.arguments(&command[if by_sudo { 0 } else { 2 }..]))
            .stdin(OwnedFd::from(far.try_clone()?))
            .stdout(OwnedFd::from(far))
            .process_group(0)
            .spawn()?;
        near.set_nonblocking(true)?;
        let mut stream = UnixStream::from_std(near)?;
        match read_report(&mut stream).await?.as_deref() {
            Some("ready") => Ok(stream),
            Some(reason) => Err(io::Error::other(format!("{}: {reason}", machine.socket))),
            None => Err(io::Error::other(
                "the SSH session has ended early: to reach the socket by sudo or without SSH forwarding, the machine needs perl",
            )),
        }
    }
}

/// The rest of the first line that begins with `netd:`. A login script may print other lines before, and netd's answer follows.
async fn read_report(output: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<String>> {
    let (mut line, mut byte) = (Vec::new(), [0]);
    while output.read(&mut byte).await? == 1 {
        match (byte, line.strip_prefix(b"netd:")) {
            ([b'\n'], Some(report)) => {
                return Ok(Some(String::from_utf8_lossy(report).into_owned()));
            }
            ([b'\n'], None) => line.clear(),
            ([other], _) => line.push(other),
        }
    }
    Ok(None)
}

/// ssh accepts each connection to a forwarded socket, and closes it if the server refuses.
async fn answers(mut stream: UnixStream) -> bool {
    let request = b"HEAD /_ping HTTP/1.0\r\n\r\n";
    stream.write_all(request).await.is_ok() && stream.read_u8().await.is_ok()
}
