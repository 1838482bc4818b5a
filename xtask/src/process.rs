//! Runs other programs and prints messages. Messages go to standard error, results for scripts to
//! standard output.

use std::env;
use std::ffi::OsString;
use std::io::{BufRead, BufReader, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{ChildStderr, Command, Stdio};
use std::thread;

use anyhow::{Context, Result, bail};

use crate::workspace::Workspace;

/// Directories that a minimal `PATH` lacks.
const SYSTEM_DIRECTORIES: &[&str] = &["/usr/local/sbin", "/usr/sbin", "/sbin"];

/// Variables that `cargo run` sets for this process. Passed on, they would make a nested cargo
/// rebuild everything or load the wrong toolchain's libraries.
const FROM_CARGO_RUN: &[&str] = &["CARGO", "LD_LIBRARY_PATH", "RUST_RECURSION_COUNT"];

/// Prints a message for the user. Ignores a closed standard error.
pub(crate) fn say(line: &str) {
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// Prints a line of results. Ignores a closed standard output.
pub(crate) fn print(line: &str) {
    drop(writeln!(std::io::stdout(), "{line}"));
}

/// A command for `program`, found on the extended `PATH`, without cargo's variables and without
/// standard input.
pub(crate) fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.env("PATH", search_path()).stdin(Stdio::null());
    for (name, _) in env::vars_os() {
        let known = name.to_string_lossy();
        if FROM_CARGO_RUN.contains(&known.as_ref())
            || known.starts_with("CARGO_PKG_")
            || known.starts_with("CARGO_MANIFEST_")
        {
            command.env_remove(&name);
        }
    }
    command
}

/// A command for `cargo`, of the toolchain that runs this program, in `root`.
pub(crate) fn cargo(root: &Path) -> Command {
    let mut cargo = command("cargo");
    cargo
        .current_dir(root)
        .env_remove("CARGO_TARGET_DIR")
        .env_remove("CARGO_BUILD_TARGET_DIR");
    cargo
}

/// Runs a command; its output goes to standard error.
///
/// # Errors
/// When it cannot be started or fails.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let what = describe(command);
    command.stdout(std::io::stderr());
    let status = command
        .status()
        .with_context(|| format!("start `{what}`"))?;
    if !status.success() {
        bail!("`{what}` ended with {status}");
    }
    Ok(())
}

/// Runs cargo and returns its standard output; hides its "Finished" line, so that nothing is
/// printed if there was nothing to do.
///
/// # Errors
/// As [`run`].
pub(crate) fn run_cargo(command: &mut Command) -> Result<String> {
    let what = describe(command);
    if std::io::stderr().is_terminal() {
        command.env("CARGO_TERM_COLOR", "always");
    }
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .with_context(|| format!("start `{what}`"))?;
    let said = child
        .stderr
        .take()
        .map(|stderr| thread::spawn(move || say_progress(stderr)));
    let mut printed = String::new();
    if let Some(mut stdout) = child.stdout.take() {
        stdout
            .read_to_string(&mut printed)
            .with_context(|| format!("read from `{what}`"))?;
    }
    let status = child.wait().with_context(|| format!("wait for `{what}`"))?;
    if let Some(said) = said {
        drop(said.join());
    }
    if !status.success() {
        bail!("`{what}` ended with {status}");
    }
    Ok(printed)
}

fn say_progress(stderr: ChildStderr) {
    for line in BufReader::new(stderr).lines().map_while(Result::ok) {
        if !line.contains("Finished") || !line.contains("` profile [") {
            say(&line);
        }
    }
}

/// Runs a command and returns its standard output.
///
/// # Errors
/// When it cannot be started, fails (the message contains its standard error), or its output is not
/// text.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let what = describe(command);
    let output = command
        .output()
        .with_context(|| format!("start `{what}`"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        bail!("`{what}` ended with {}: {}", output.status, said.trim());
    }
    String::from_utf8(output.stdout).with_context(|| format!("read from `{what}`"))
}

/// The path of `program` on the extended `PATH`.
pub(crate) fn find(program: &str) -> Option<PathBuf> {
    find_on(&search_path(), program)
}

fn find_on(path: &OsString, program: &str) -> Option<PathBuf> {
    env::split_paths(path)
        .map(|directory| directory.join(program))
        .find(|file| file.is_file())
}

/// The directory into which cargo installs programs.
pub(crate) fn cargo_programs() -> Option<PathBuf> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.or_else(|| env::var_os("HOME").map(|home| Path::new(&home).join(".cargo")));
    home.map(|home| home.join("bin"))
}

/// `PATH`, extended by the directories of cargo, the system and setup.
fn search_path() -> OsString {
    let path = env::var_os("PATH").unwrap_or_default();
    let mut directories: Vec<PathBuf> = env::split_paths(&path).collect();
    for extra in cargo_programs()
        .into_iter()
        .chain(SYSTEM_DIRECTORIES.iter().map(PathBuf::from))
        .chain(Workspace::current().map(|it| it.tools()))
    {
        if !directories.contains(&extra) {
            directories.push(extra);
        }
    }
    env::join_paths(directories).unwrap_or(path)
}

fn describe(command: &Command) -> String {
    let mut words = vec![command.get_program().to_string_lossy().into_owned()];
    words.extend(
        command
            .get_args()
            .map(|word| word.to_string_lossy().into_owned()),
    );
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_are_found_in_the_listed_directories_only() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("tool"), "").unwrap();
        let path = directory.path().as_os_str().to_owned();
        assert_eq!(find_on(&path, "tool"), Some(directory.path().join("tool")));
        assert_eq!(find_on(&path, "other"), None);
    }

    #[test]
    fn errors_contain_the_command_and_its_output() {
        let error = output(command("sh").args(["-c", "echo broken >&2; exit 3"])).unwrap_err();
        let text = error.to_string();
        assert!(text.contains("exit 3") && text.contains("broken"), "{text}");
    }
}
