//! Other machines, through the system's `ssh` with the user's configuration, keys and known hosts.

mod login;

use std::fmt;
use std::io;
use std::process::Stdio;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use api::Client;
use tokio::process::Command;
use tokio::sync::Mutex;

use login::Login;

/// Without prompts, an unknown host key is refused. A shared master would keep the forwarding after netctl's end.
const OPTIONS: [&str; 8] = [
    "-T",
    "-oBatchMode=yes",
    "-oConnectTimeout=15",
    "-oServerAliveInterval=10",
    "-oControlPath=none",
    "-oForwardAgent=no",
    "-oRemoteCommand=none",
    "-oClearAllForwardings=no",
];
/// The exit status of ssh's own failures.
const FAILED: i32 = 255;
/// A request may have to log in first.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Runs the script `$0` by sudo, if the user is not root and may do that.
const AS_ROOT: &str = r#"test "$(id -u)" = 0 || ! sudo -n true 2>/dev/null || exec sudo -n sh -c "$0" sh "$1"; exec sh -c "$0" sh "$1""#;

/// `ssh://[USER@]HOST[:PORT][/SOCKET]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Machine {
    /// `[USER@]HOST`.
    destination: String,
    port: Option<u16>,
    pub(crate) socket: String,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("a machine is ssh://[USER@]HOST[:PORT][/SOCKET], without a password")]
pub(crate) struct BadMachine;

impl FromStr for Machine {
    type Err = BadMachine;

    fn from_str(text: &str) -> Result<Self, BadMachine> {
        let rest = text
            .strip_prefix("ssh://")
            .ok_or(BadMachine)?
            .trim_end_matches('/');
        let (authority, socket) = rest
            .find('/')
            .map_or((rest, api::path::SOCKET), |it| rest.split_at(it));
        let (user, place) = authority.split_at(authority.rfind('@').map_or(0, |it| it + 1));
        let (host, port) = match place.strip_prefix('[') {
            Some(inner) => inner.split_once(']').ok_or(BadMachine)?,
            None => place.split_at(place.find(':').unwrap_or(place.len())),
        };
        let port = (!port.is_empty())
            .then(|| {
                port.strip_prefix(':')
                    .and_then(|it| it.parse().ok())
                    .ok_or(BadMachine)
            })
            .transpose()?;
        // A `ProxyCommand` passes these to a shell.
        let is_plain = |(text, others): (&str, &str)| {
            !text.starts_with('-')
                && text
                    .chars()
                    .all(|it| it.is_alphanumeric() || "._-".contains(it) || others.contains(it))
        };
        (!host.is_empty()
            && [(user, "@"), (host, ":%"), (socket, "/")]
                .into_iter()
                .all(is_plain))
        .then(|| Self {
            destination: [user, host].concat(),
            port,
            socket: socket.to_owned(),
        })
        .ok_or(BadMachine)
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self
            .destination
            .split_at(self.destination.rfind('@').map_or(0, |it| it + 1))
        {
            (user, host) if host.contains(':') => write!(f, "{user}[{host}]")?,
            _ => f.write_str(&self.destination)?,
        }
        self.port.map_or(Ok(()), |it| write!(f, ":{it}"))?;
        if self.socket != api::path::SOCKET {
            f.write_str(&self.socket)?;
        }
        Ok(())
    }
}

impl Machine {
    /// A client of its netd. One ssh carries all requests: the first starts it, and the next after a loss.
    pub(crate) fn client(&self) -> Client {
        // Requests at the same time wait for one login.
        let shared = Arc::new((self.clone(), Mutex::new(None::<Login>)));
        Client::new("")
            .with_timeout(REQUEST_TIMEOUT)
            .through(format!("ssh://{self}"), move || {
                let shared = shared.clone();
                Box::pin(async move {
                    let mut login = shared.1.lock().await;
                    login.take_if(|login| login.has_ended());
                    let route = match &*login {
                        Some(login) => login.route.clone(),
                        None => login.insert(Login::start(&shared.0).await?).route.clone(),
                    };
                    drop(login);
                    route.connect(&shared.0).await
                })
            })
    }

    /// Runs a script of `sh` with one argument, as root if sudo allows that, and returns its output.
    pub(crate) async fn run(
        &self,
        script: &str,
        argument: &str,
        input: Stdio,
    ) -> io::Result<String> {
        let output = Command::new("ssh")
            .args(self.arguments(&["sh", "-c", AS_ROOT, script, argument]))
            .stdin(input)
            .kill_on_drop(true)
            .output()
            .await;
        let output = output.map_err(|it| io::Error::other(format!("run ssh: {it}")))?;
        let errors = String::from_utf8_lossy(&output.stderr)
            .trim()
            .replace('\r', "");
        match output.status.code() {
            Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            Some(FAILED) | None => Err(io::Error::other(format!("{}\n{errors}", self.advice()))),
            // An image of a cloud names the right user on standard output.
            Some(code) if errors.is_empty() => {
                let text = String::from_utf8_lossy(&output.stdout);
                let last = text.trim().lines().next_back().unwrap_or("no output");
                Err(io::Error::other(format!("exit status {code}: {last}")))
            }
            Some(_) => Err(io::Error::other(errors)),
        }
    }

    /// Those of ssh for a command. ssh takes the first value of each option, so earlier arguments override these.
    fn arguments(&self, command: &[&str]) -> Vec<String> {
        let quoted = command
            .iter()
            .map(|word| format!("'{}'", word.replace('\'', r"'\''")));
        let last = [
            "--".to_owned(),
            self.destination.clone(),
            Vec::from_iter(quoted).join(" "),
        ];
        OPTIONS
            .map(str::to_owned)
            .into_iter()
            .chain(self.port.map(|it| format!("-p{it}")))
            .chain(last)
            .collect()
    }

    fn advice(&self) -> String {
        let port = self.port.map(|it| format!("-p {it} ")).unwrap_or_default();
        format!(
            "ssh has failed: `ssh {port}{}` has to log in without a question",
            self.destination
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn url_is_split_into_its_parts() {
        for (url, destination, port, socket) in [
            ("ssh://n1/", "n1", None, api::path::SOCKET),
            (
                "ssh://me@corp@n1:2222",
                "me@corp@n1",
                Some(2222),
                api::path::SOCKET,
            ),
            (
                "ssh://root@[2001:db8::1]:22/run/a.sock",
                "root@2001:db8::1",
                Some(22),
                "/run/a.sock",
            ),
        ] {
            assert_eq!(
                format!("ssh://{}", url.parse::<Machine>().unwrap()),
                url.trim_end_matches('/')
            );
            assert_eq!(
                url.parse(),
                Ok(Machine {
                    destination: destination.to_owned(),
                    port,
                    socket: socket.to_owned()
                })
            );
        }
    }

    #[test]
    fn options_commands_and_passwords_are_refused() {
        for rest in [
            "",
            "root@",
            "-v",
            "-v@n1",
            "root@-v",
            "$(id)",
            "a b",
            "root:secret@n1",
            "n1:",
            "n1:70000",
            "n1/a:b",
            "[::1",
        ] {
            assert_eq!(
                format!("ssh://{rest}").parse::<Machine>(),
                Err(BadMachine),
                "{rest}"
            );
        }
    }
}
