//! Subcommands for backups.

use std::path::PathBuf;

use api::{BackupSpec, Timestamp, VolumeRestore};
use clap::Subcommand;

use super::value::{millis, since};
use super::{FormatArg, ListArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum BackupVerb {
    /// Back up all owned volumes and the managers' state on a schedule, or change the settings
    ///
    /// Creates the repository if there is none, and makes the first backups. Each node needs restic. The label
    /// netd.backup=false on a service or a volume leaves it out. Keep the password outside the cluster, too.
    Enable(Box<Enable>),
    /// Stop making backups; the repository stays as it is
    Disable,
    /// Show the settings, and the last backup of each volume
    ///
    /// Exits with status 1 if a backup has failed or is overdue, or a volume awaits its restore.
    Status {
        #[command(flatten)]
        format: FormatArg,
    },
    /// List the backups in the repository
    #[command(visible_alias = "list")]
    Ls {
        /// Only those of this volume
        volume: Option<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Make backups now
    Now {
        /// Volume names [default: all volumes and the managers' state]
        #[arg(value_name = "VOLUME")]
        names: Vec<String>,
        /// Return at once; `netctl backup status` shows the progress
        #[arg(short, long)]
        detach: bool,
    },
    /// Read the whole repository, and verify it
    Check {
        /// Verify only its structure, without reading the data
        #[arg(long)]
        quick: bool,
    },
    /// Replace the files of volumes by those of their backups
    ///
    /// The files are fetched first; a failure until then changes nothing. Then the volumes' containers stop, and start
    /// again with them. The earlier files are kept as NAME.old-XXXXXX. For a lost node see `netctl volume recover`.
    Restore(Restore),
}

/// Options of `backup enable`. Those that are not given stay as they are.
#[derive(Debug, clap::Args)]
pub(crate) struct Enable {
    /// restic repository: s3:URL/BUCKET, sftp:USER@HOST:PATH, or a directory that all nodes have mounted
    #[arg(long, value_name = "LOCATION")]
    repository: Option<String>,
    /// Secret with the password that encrypts the repository
    #[arg(long, value_name = "SECRET")]
    password_secret: Option<String>,
    /// Secret with the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…; for SFTP, with a private key and the
    /// server's lines of known_hosts
    #[arg(long, value_name = "SECRET")]
    credentials_secret: Option<String>,
    /// Cron expression, or manual [default: 0 3 * * *]
    #[arg(long, value_name = "CRON")]
    schedule: Option<String>,
    /// Time zone of the schedule, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE")]
    timezone: Option<String>,
    /// Newest backups of each volume to keep [default: 24]
    #[arg(long, value_name = "NUMBER")]
    keep_last: Option<u32>,
    /// Days for which to keep one backup each [default: 7]
    #[arg(long, value_name = "NUMBER")]
    keep_daily: Option<u32>,
    /// Weeks for which to keep one backup each [default: 4]
    #[arg(long, value_name = "NUMBER")]
    keep_weekly: Option<u32>,
    /// Months for which to keep one backup each [default: 6]
    #[arg(long, value_name = "NUMBER")]
    keep_monthly: Option<u32>,
    /// Longest pause of a task; a backup that needs more fails [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    max_pause: Option<u64>,
    /// Time for the commands in the labels netd.backup.command and netd.backup.load [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = millis)]
    command_timeout: Option<u64>,
    /// Do not wait for the first backups
    #[arg(short, long)]
    pub(crate) detach: bool,
}

impl Enable {
    pub(crate) fn spec(self) -> BackupSpec {
        BackupSpec {
            repository: self.repository,
            password_secret: self.password_secret,
            credentials_secret: self.credentials_secret,
            schedule: self.schedule,
            keep_last: self.keep_last,
            keep_daily: self.keep_daily,
            keep_weekly: self.keep_weekly,
            keep_monthly: self.keep_monthly,
            time_zone: self.timezone,
            max_pause_ms: self.max_pause,
            command_timeout_ms: self.command_timeout,
        }
    }
}

/// Options of `backup restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct Restore {
    /// Volume names; name all of a task to get them from one moment
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Use the newest backup up to this time: 2026-12-22T08:00:00+01:00, UTC without an offset, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = since)]
    at: Option<Timestamp>,
    /// Use the backup with this ID from `netctl backup ls`, which may be of another volume
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    snapshot: Option<String>,
    /// Have the task load the output of netd.backup.command into an empty volume, in place of the files
    #[arg(long, conflicts_with = "snapshot")]
    dump: bool,
    /// Restore into a new volume, and leave the present one alone
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Node for a volume that has no owner [default: the leader]
    #[arg(long)]
    node: Option<String>,
    /// Only name the backups that would be used
    #[arg(long)]
    dry_run: bool,
}

impl From<Restore> for VolumeRestore {
    fn from(
        Restore {
            volumes,
            at,
            snapshot,
            dump,
            new_name,
            node,
            dry_run,
        }: Restore,
    ) -> Self {
        Self {
            volumes,
            at,
            snapshot,
            dump,
            new_name,
            node,
            recover: false,
            dry_run,
        }
    }
}

/// The options of `cluster restore` for a repository.
#[derive(Debug, clap::Args)]
pub(crate) struct FromRepository {
    /// Restore from the repository of `netctl backup enable`, with all volumes
    #[arg(long, value_name = "REPOSITORY", conflicts_with = "file")]
    pub(crate) from: Option<String>,
    /// File with the repository's password, or - for standard input [default: the variable RESTIC_PASSWORD]
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub(crate) password_file: Option<PathBuf>,
    /// File with the keys of its server, as in --credentials-secret [default: the variables AWS_…]
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub(crate) credentials_file: Option<PathBuf>,
    /// ID of the lost cluster, if the repository has backups of several
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    pub(crate) cluster: Option<String>,
    /// ID of the backup of the managers' state [default: the newest]
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    pub(crate) snapshot: Option<String>,
}
