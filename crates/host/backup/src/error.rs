//! Failures of work with a repository.

use std::io;

/// No text has a password or a key.
#[derive(Debug, thiserror::Error)]
pub enum RepositoryError {
    #[error(
        "a repository is an absolute path, s3:URL/BUCKET or sftp:USER@HOST:PATH, without a password in it"
    )]
    Location,
    #[error("the password of the repository is empty")]
    NoPassword,
    #[error(
        "line {0} of the credentials is not NAME=VALUE with AWS_…, HTTPS_PROXY, NO_PROXY or SSL_CERT_FILE"
    )]
    Variable(usize),
    #[error(
        "the credentials for SFTP are a private key without a passphrase, and the server's lines of known_hosts"
    )]
    SshKey,
    #[error(
        "restic is not installed: each node needs restic for backups; run `apt install restic`"
    )]
    NotInstalled,
    #[error("the password does not open the repository {0}")]
    WrongPassword(String),
    #[error(
        "{0} has no repository: check the location, and if it is a directory, that all nodes have mounted it; if the backups are lost, name a new location with `netctl backup enable --repository`"
    )]
    Missing(String),
    #[error(
        "a snapshot cannot be read: {0}; to do without it, move its file out of snapshots/ in the repository"
    )]
    Unreadable(String),
    #[error(
        "the repository does not answer: nothing has been transferred for {seconds} s; {output}"
    )]
    Stalled { seconds: u64, output: String },
    /// Another program has a conflicting lock, or one on another host has died less than 30 minutes ago.
    #[error("the repository is locked: {0}")]
    Locked(String),
    #[error("restic {command}: {output}")]
    Restic { command: String, output: String },
    #[error("restic's answer is not understood")]
    Answer(#[from] serde_json::Error),
    #[error(
        "backup {0} does not have the files that it was made of: pick another backup from `netctl backup ls`"
    )]
    Incomplete(String),
    #[error("run restic")]
    Host(#[from] io::Error),
}
