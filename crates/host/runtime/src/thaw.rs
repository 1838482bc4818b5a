//! Resumes a paused task if netd ends meanwhile.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

/// Its arguments are pairs of a file and a text. The input ends without a line only if netd has ended.
const WATCH: &str = r#"read -r _ || while [ $# -gt 0 ]; do echo "$2" >"$1"; shift 2; done"#;

/// A process that thaws control groups if this one ends before the value is dropped.
#[derive(Debug)]
pub struct ThawGuard(Child);

impl ThawGuard {
    pub(crate) fn start(groups: &[PathBuf]) -> io::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", WATCH, "netd-thaw"]);
        for (file, text) in shim::cgroup::thawing(groups) {
            command.arg(file).arg(text);
        }
        // Out of the reach of signals to netd's group.
        command.process_group(0).stdin(Stdio::piped());
        command
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map(Self)
    }
}

impl Drop for ThawGuard {
    fn drop(&mut self) {
        // Either fails only if the process has ended already.
        let _ = self.0.stdin.as_mut().map(|it| it.write_all(b"\n"));
        let _ = self.0.wait();
    }
}
