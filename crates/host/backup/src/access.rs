//! The location and the secrets of a repository, as restic takes them. No secret becomes an argument or touches a disk.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::AsRawFd as _;

use api::RepositoryAccess;
use rustix::fs::{MemfdFlags, Mode, fchmod, memfd_create};

use crate::error::RepositoryError;

/// Besides those of AWS. Others could make restic run a program.
const VARIABLES: [&str; 3] = ["HTTPS_PROXY", "NO_PROXY", "SSL_CERT_FILE"];

#[derive(Default)]
pub(crate) struct Access {
    pub(crate) location: String,
    pub(crate) arguments: Vec<String>,
    pub(crate) variables: Vec<(String, String)>,
    /// Files in memory that the arguments name.
    files: Vec<File>,
}

impl std::fmt::Debug for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.arguments.fmt(f)
    }
}

impl Access {
    pub(crate) fn new(stated: &RepositoryAccess) -> Result<Self, RepositoryError> {
        if stated.password.0.trim_ascii().is_empty() {
            return Err(RepositoryError::NoPassword);
        }
        let (mut access, location) = (Self::default(), &stated.location);
        access.location.clone_from(location);
        let password = access.file(&stated.password.0)?;
        access.arguments = vec![
            format!("--repo={location}"),
            format!("--password-file={password}"),
        ];
        let credentials =
            String::from_utf8_lossy(&stated.credentials.0).replace(['\r', '\u{feff}'], "");
        match location.split_once(':') {
            _ if location.contains(char::is_control) => return Err(RepositoryError::Location),
            _ if location.starts_with('/') => {}
            Some(("s3", url)) if !url.contains('@') => access.variables = variables(&credentials)?,
            Some(("sftp", place)) => access.add_ssh(place, &credentials)?,
            _ => return Err(RepositoryError::Location),
        }
        Ok(access)
    }

    /// Removes the keys from restic's output.
    pub(crate) fn redact(&self, text: &str) -> String {
        let is_secret = |name: &str| ["KEY", "TOKEN", "PROXY"].iter().any(|it| name.contains(it));
        let secrets = self
            .variables
            .iter()
            .filter(|(name, value)| is_secret(name) && !value.is_empty());
        secrets.fold(text.to_owned(), |text, (_, value)| {
            text.replace(value, "***")
        })
    }

    /// Gives restic a standard input. Unlike a pipe, a file cannot end early when netd does.
    pub(crate) fn set_input(&mut self, data: &[u8]) -> io::Result<()> {
        let path = self.file(data)?;
        self.variables.push(("INPUT".to_owned(), path));
        Ok(())
    }

    pub(crate) fn file(&mut self, data: &[u8]) -> io::Result<String> {
        let mut file = File::from(memfd_create("secret", MemfdFlags::CLOEXEC)?);
        fchmod(&file, Mode::RUSR)?;
        file.write_all(data)?;
        let path = format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd());
        self.files.push(file);
        Ok(path)
    }

    /// Without credentials, root's own settings of ssh apply.
    fn add_ssh(&mut self, place: &str, credentials: &str) -> Result<(), RepositoryError> {
        let destination = destination(place).ok_or(RepositoryError::Location)?;
        let mut command =
            "ssh -oBatchMode=yes -oStrictHostKeyChecking=yes -oServerAliveInterval=20".to_owned();
        if !credentials.trim().is_empty() {
            let (before, rest) = credentials.split_at(
                credentials
                    .find("-----BEGIN")
                    .ok_or(RepositoryError::SshKey)?,
            );
            let (key, after) = rest
                .rsplit_once("KEY-----")
                .ok_or(RepositoryError::SshKey)?;
            let key = self.file(format!("{key}KEY-----\n").as_bytes())?;
            let hosts = self.file(format!("{before}{after}\n").as_bytes())?;
            command += &format!(
                " -oIdentitiesOnly=yes -oUpdateHostKeys=no -i{key} -oUserKnownHostsFile={hosts}"
            );
        }
        self.arguments.push(format!(
            "--option=sftp.command={command} -s -- {destination} sftp"
        ));
        Ok(())
    }
}

/// ssh's argument for `USER@HOST:PATH` or `//USER@HOST:PORT/PATH`.
fn destination(place: &str) -> Option<String> {
    let (scheme, host) = match place.strip_prefix("//") {
        Some(url) => ("ssh://", url.split_once('/')?.0),
        None => ("", place.split_once(':')?.0),
    };
    let has_password = place
        .split_once('@')
        .is_some_and(|(user, _)| user.contains(':'));
    let is_plain = host
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || "@._-:[]".contains(it));
    (is_plain && !has_password && !host.is_empty()).then(|| format!("{scheme}{host}"))
}

/// Reads a file for a shell, or that of AWS's own tools with one profile.
fn variables(text: &str) -> Result<Vec<(String, String)>, RepositoryError> {
    let variable = |line: &str| {
        let (name, value) = line.trim_start_matches("export ").split_once('=')?;
        let (name, value) = (name.trim().to_ascii_uppercase(), value.trim());
        let value = if value.starts_with(['"', '\'']) {
            shlex::split(value)?.concat()
        } else {
            value.to_owned()
        };
        (name.starts_with("AWS_") || VARIABLES.contains(&name.as_str())).then_some((name, value))
    };
    let lines = text.lines().map(str::trim).zip(1..);
    let lines =
        lines.filter(|(it, _)| !it.is_empty() && !it.starts_with('#') && *it != "[default]");
    lines
        .map(|(it, number)| variable(it).ok_or(RepositoryError::Variable(number)))
        .collect()
}

#[cfg(test)]
mod tests {
    use api::cluster::Contents;

    use super::*;

    #[test]
    fn secrets_are_in_no_argument_and_no_output() {
        let access = access("s3:host/bucket", "\u{feff}[default]\r\naws_access_key_id = me7\r\nexport AWS_SECRET_ACCESS_KEY='x/y'\r\n").unwrap();
        assert!(!format!("{access:?}").contains("sesame"));
        assert_eq!(access.redact("me7 with x/y"), "*** with ***");
    }

    #[test]
    fn locations_and_variables_cannot_run_programs_or_carry_passwords() {
        for location in [
            "",
            "backups",
            "rclone:x:y",
            "s3:https://me:pw@host/b",
            "sftp:me:pw@host:/b",
            "sftp:host -oProxyCommand=x:/b",
        ] {
            assert!(
                matches!(access(location, ""), Err(RepositoryError::Location)),
                "{location}"
            );
        }
        assert!(matches!(
            access("s3:host/b", "\nLD_PRELOAD=x"),
            Err(RepositoryError::Variable(2))
        ));
    }

    fn access(location: &str, credentials: &str) -> Result<Access, RepositoryError> {
        Access::new(&RepositoryAccess {
            location: location.to_owned(),
            password: Contents("sesame".into()),
            credentials: Contents(credentials.into()),
        })
    }
}
