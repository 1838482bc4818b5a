//! Subcommands for backups.

use std::path::PathBuf;

use api::{BackupSpec, Timestamp, VolumeRestore};
use clap::Subcommand;

use super::value::{millis, since};
use super::{FormatArg, ListArgs};

#[derive(Debug, Subcommand)]
pub(crate) enum BackupVerb {
    /// Back up all data and the managers' state on a schedule, or change the settings
    ///
    /// Backups have all local volumes, all tied directories, and the images that no registry has. This creates the
    /// repositories, and makes the first backups. Each node needs restic. The label netd.backup=false on a service, a
    /// container or a volume leaves it out. Keep the password outside the cluster, too.
    Enable(Box<Enable>),
    /// Stop making backups; the repository stays as it is
    Disable,
    /// Show the settings, and the last backup of each volume and directory
    ///
    /// Exits with status 1 if a backup has failed or is overdue, or a volume awaits its restore.
    Status {
        #[command(flatten)]
        format: FormatArg,
    },
    /// List the backups in the repository
    #[command(visible_alias = "list")]
    Ls {
        /// List only the backups of this volume or directory, as `netctl backup status` names it; quicker than a full list
        volume: Option<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Make backups now
    Now {
        /// Names of volumes, or paths of directories [default: everything]
        #[arg(value_name = "VOLUME")]
        names: Vec<String>,
        /// Return at once; `netctl backup status` shows the progress
        #[arg(short, long)]
        detach: bool,
    },
    /// Read all repositories, and verify them
    Check {
        /// Verify only the structure of the repositories, without reading the data
        #[arg(long)]
        quick: bool,
    },
    /// Replace the files of volumes or directories by those of their backups
    ///
    /// All that a task writes beside them is restored from the same moment. The files are fetched first; a failure until
    /// then changes nothing. Then the containers stop, and start again with them. The earlier files are kept as
    /// NAME.old-XXXXXX. For a lost node see `netctl node recover`.
    Restore(Restore),
}

/// Options of `backup enable`. Those that are not given stay as they are.
#[derive(Debug, clap::Args)]
pub(crate) struct Enable {
    /// Location of the restic repositories: s3:URL/BUCKET, sftp:USER@HOST:PATH, or a directory that all nodes have mounted
    #[arg(long, value_name = "LOCATION")]
    repository: Option<String>,
    /// Secret with the password that opens all repositories; it stays on the managers
    #[arg(long, value_name = "SECRET")]
    password_secret: Option<String>,
    /// Change the password of the existing repositories to the password in --password-secret
    #[arg(long, requires = "password_secret", conflicts_with = "repository")]
    change_password: bool,
    /// Secret with the lines AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…; for SFTP, with a private key and the
    /// server's lines of known_hosts
    #[arg(long, value_name = "SECRET")]
    credentials_secret: Option<String>,
    /// Times of backups: a cron expression, or manual for `backup now` only [default: 0 3 * * *]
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
            change_password: self.change_password,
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
    /// Names from `netctl backup status`: a volume, VOLUME@NODE or /PATH@NODE. Without @NODE, the only node that has it
    #[arg(required = true, value_name = "VOLUME")]
    volumes: Vec<String>,
    /// Restore only the named volumes, not the other volumes and directories of the same tasks
    #[arg(long)]
    only: bool,
    /// Restore from a backup of this other volume or directory, for example to refresh staging from production
    #[arg(long, value_name = "NAME")]
    from: Option<String>,
    /// Use the newest backup up to this time: 2026-12-22T08:00:00+01:00, UTC without an offset, or 2h for two hours ago
    #[arg(long, value_name = "TIME", value_parser = since)]
    at: Option<Timestamp>,
    /// Use the backup with this ID from `netctl backup ls`, which may be of another volume
    #[arg(long, value_name = "ID", conflicts_with = "at")]
    snapshot: Option<String>,
    /// Have the task load the output of netd.backup.command into an empty volume, in place of the files
    #[arg(long, conflicts_with = "snapshot")]
    dump: bool,
    /// Restore into a new volume, and leave the present volume alone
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
            only,
            from,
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
            only,
            from,
            lost_node: None,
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

/// Options of `node recover`.
#[derive(Debug, clap::Args)]
pub(crate) struct RecoverNode {
    /// Name or ID of the lost node
    #[arg(value_name = "NODE")]
    pub(crate) name: String,
    /// Node that gets all restored data [default: a new node with the lost node's name, or else a node that suits each task]
    #[arg(long, value_name = "NODE")]
    pub(crate) to: Option<String>,
    /// Use the newest backups up to this time, as in `netctl backup restore`
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub(crate) at: Option<Timestamp>,
    /// Restore without asking for confirmation
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// The options of `cluster restore` for a repository.
#[derive(Debug, clap::Args)]
pub(crate) struct FromRepository {
    /// Restore from the repository of `netctl backup enable`, with all volumes, directories and images
    #[arg(long, value_name = "REPOSITORY", conflicts_with = "file")]
    pub(crate) from: Option<String>,
    /// File with the repository's password, or - for standard input [default: the variable RESTIC_PASSWORD]
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub(crate) password_file: Option<PathBuf>,
    /// File with the keys of the repository's server: AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…, or a private key and known_hosts lines for SFTP [default: the variables AWS_…]
    #[arg(long, value_name = "FILE", conflicts_with = "file")]
    pub(crate) credentials_file: Option<PathBuf>,
    /// ID of the lost cluster, if the repository has backups of several
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    pub(crate) cluster: Option<String>,
    /// ID of the backup of the managers' state [default: the newest]
    #[arg(long, value_name = "ID", conflicts_with = "file")]
    pub(crate) snapshot: Option<String>,
}
