//! The operations on a repository. Those that read take no lock, so they work on one that is locked, full or read-only.

use std::path::Path;
use std::time::Duration;

use api::{BackupSnapshot, NodeKey, RepositoryAccess};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use crate::Activity;
use crate::access::Access;
use crate::error::RepositoryError;
use crate::layout::location_of;
use crate::restic::{self, Output};
use crate::snapshots::{self, ID_LENGTH, Listed};

/// restic's cache, in the state directory.
const CACHE: &str = "backup-cache";
const LOCK_TIMEOUT: Duration = Duration::from_secs(30);
/// The file in a backup of the managers' state, as `netctl cluster restore FILE` reads it.
const STATE_FILE: &str = "cluster.json";

#[derive(Debug)]
pub struct Repository {
    pub(crate) access: Access,
    /// Its path below the stated location.
    path: String,
    activity: Activity,
}

impl Repository {
    /// The repository at a `path` of the [layout](crate::layout). A node's `key` takes the place of the stated password.
    ///
    /// # Errors
    /// When location or credentials are malformed.
    pub fn new(
        stated: &RepositoryAccess,
        (path, key): (&str, Option<&NodeKey>),
        state_dir: &Path,
        activity: Activity,
    ) -> Result<Self, RepositoryError> {
        if stated.location.is_empty() {
            return Err(RepositoryError::Location);
        }
        let mut access = Access::new(&RepositoryAccess {
            location: location_of(&stated.location, path),
            password: key.map_or(&stated.password, |key| &key.password).clone(),
            credentials: stated.credentials.clone(),
        })?;
        let id = key.map(|key| &key.id).filter(|id| !id.is_empty());
        access
            .arguments
            .extend(id.map(|id| format!("--key-hint={id}")));
        access.arguments.push(format!(
            "--cache-dir={}",
            std::path::absolute(state_dir.join(CACHE))?.display()
        ));
        Ok(Self {
            access,
            path: path.to_owned(),
            activity,
        })
    }

    /// Returns its identifier, after creating it if there is none.
    ///
    /// # Errors
    /// As for all operations: see [`RepositoryError`].
    pub async fn open_or_create(&self) -> Result<String, RepositoryError> {
        match self.id().await {
            // restic refuses to create one where it finds another.
            Err(RepositoryError::Missing(_) | RepositoryError::Restic { .. }) => {
                self.create().await?;
                self.id().await
            }
            opened => opened,
        }
    }

    /// Fails where there is a repository already.
    pub async fn create(&self) -> Result<(), RepositoryError> {
        restic::run(&self.access, Path::new("/"), &["init"], |_| {}).await
    }

    /// restic's identifier of it.
    pub async fn id(&self) -> Result<String, RepositoryError> {
        #[derive(Deserialize)]
        struct Config {
            id: String,
        }
        Ok(serde_json::from_str::<Config>(
            &self
                .text(&["cat", "config", "--no-lock", "--quiet"])
                .await?,
        )?
        .id)
    }

    /// The backups of all clusters, the oldest first.
    pub async fn snapshots(&self) -> Result<Vec<BackupSnapshot>, RepositoryError> {
        let list = || self.text(&["snapshots", "--no-lock", "--json"]);
        let text = match list().await {
            // Retention may have removed it meanwhile.
            Err(RepositoryError::Unreadable(_)) => {
                sleep(Duration::from_secs(1)).await;
                list().await
            }
            listed => listed,
        };
        let listed: Option<Vec<Listed>> = serde_json::from_str(&text?)?;
        let mut all = Vec::from_iter(
            listed
                .iter()
                .flatten()
                .filter_map(|listed| listed.read(&self.path)),
        );
        all.sort_by_key(|it| it.time);
        Ok(all)
    }

    /// Stores a directory that nothing changes meanwhile; returns the snapshot with its identifier.
    pub async fn save(
        &self,
        directory: &Path,
        snapshot: BackupSnapshot,
    ) -> Result<BackupSnapshot, RepositoryError> {
        match self.store(directory, &["."], snapshot.clone()).await {
            // After a repair, restic reports the files of the last snapshot whose data is gone like those that it cannot read.
            Err(RepositoryError::Restic { output, .. }) if output.contains(restic::UNREADABLE) => {
                self.store(directory, &["--force", "."], snapshot).await
            }
            stored => stored,
        }
    }

    /// Stores a directory whose files are named by their content.
    pub async fn save_blobs(
        &self,
        directory: &Path,
        snapshot: BackupSnapshot,
    ) -> Result<BackupSnapshot, RepositoryError> {
        // A new hard link changes that time.
        self.store(directory, &["--ignore-ctime", "."], snapshot)
            .await
    }

    /// Copies a backup from another repository below the same location, which the operator's password opens. Returns the copy.
    pub async fn copy(
        mut self,
        from: &RepositoryAccess,
        snapshot: &BackupSnapshot,
    ) -> Result<BackupSnapshot, RepositoryError> {
        let source = format!(
            "--from-repo={}",
            location_of(&from.location, &snapshot.repository)
        );
        let password = format!(
            "--from-password-file={}",
            self.access.file(&from.password.0)?
        );
        let activity = format!(
            "copying backup {} into the repository of its volume",
            snapshot.id
        );
        self.run(
            Path::new("/"),
            &["copy", &source, &password, &snapshot.id],
            self.counting(&activity),
        )
        .await?;
        let is_same = |copy: &BackupSnapshot| {
            (&copy.name, &copy.cluster, copy.time, copy.is_dump)
                == (
                    &snapshot.name,
                    &snapshot.cluster,
                    snapshot.time,
                    snapshot.is_dump,
                )
        };
        let copy = self.snapshots().await?.into_iter().find(is_same);
        copy.ok_or_else(|| RepositoryError::Incomplete(snapshot.id.clone()))
    }

    /// Stores the managers' state, which touches no disk unencrypted.
    pub async fn save_state(
        mut self,
        data: &[u8],
        snapshot: BackupSnapshot,
    ) -> Result<BackupSnapshot, RepositoryError> {
        self.access.set_input(data)?;
        self.store(
            Path::new("/"),
            &["--stdin", "--stdin-filename", STATE_FILE],
            snapshot,
        )
        .await
    }

    /// The data of [`Self::save_state`].
    pub async fn state(&self, snapshot: &BackupSnapshot) -> Result<Vec<u8>, RepositoryError> {
        Ok(self
            .text(&["dump", "--no-lock", "--quiet", &snapshot.id, STATE_FILE])
            .await?
            .into_bytes())
    }

    async fn store(
        &self,
        directory: &Path,
        source: &[&str],
        mut snapshot: BackupSnapshot,
    ) -> Result<BackupSnapshot, RepositoryError> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Message {
            bytes_done: u64,
            snapshot_id: String,
        }
        snapshot.repository.clone_from(&self.path);
        let [host, tags] = snapshots::options(&snapshot);
        let show = |output: Output<'_>| {
            let Output::Line(line) = output else { return };
            let message: Message =
                serde_json::from_str(&line[line.find('{').unwrap_or(0)..]).unwrap_or_default();
            if let Some(id) = message.snapshot_id.get(..ID_LENGTH) {
                snapshot.id = id.to_owned();
            } else {
                let percent = message.bytes_done.min(snapshot.bytes) * 100 / snapshot.bytes.max(1);
                self.activity
                    .send_replace(format!("storing {}: {percent} %", snapshot.name));
            }
        };
        self.run(
            directory,
            &[&["backup", "--json", &host, &tags], source].concat(),
            show,
        )
        .await?;
        if snapshot.id.is_empty() {
            return Err(RepositoryError::Restic {
                command: "backup".to_owned(),
                output: "restic has named no snapshot".to_owned(),
            });
        }
        Ok(snapshot)
    }

    /// Writes the files of a backup into a directory.
    pub async fn restore(
        &self,
        snapshot: &BackupSnapshot,
        directory: &Path,
    ) -> Result<(), RepositoryError> {
        // The cache would keep a damaged pack beyond the repair of the repository.
        let mut arguments = vec![
            "restore",
            "--no-lock",
            "--no-cache",
            "--target=.",
            &snapshot.id,
        ];
        if self
            .text(&["restore", "--help"])
            .await?
            .contains("--sparse")
        {
            arguments.push("--sparse");
        }
        let activity = format!(
            "fetching {} ({} MB of files)",
            snapshot.name,
            snapshot.bytes.div_ceil(1_000_000)
        );
        self.run(directory, &arguments, self.counting(&activity))
            .await
    }

    /// Removes the backups of a cluster beyond so many last, daily, weekly and monthly ones, but none that is `spared`:
    /// after a step of a clock, restic may take others for newer.
    pub async fn expire(
        &self,
        cluster: &str,
        keep: [u32; 4],
        spared: &[&str],
    ) -> Result<(), RepositoryError> {
        #[derive(Deserialize)]
        struct Group {
            remove: Option<Vec<Listed>>,
        }
        let [last, daily, weekly, monthly] = keep;
        let plan = format!(
            "forget --dry-run --no-lock --json --group-by=host --tag=netd={cluster} \
             --keep-last={last} --keep-daily={daily} --keep-weekly={weekly} --keep-monthly={monthly}"
        );
        let plan = self.text(&Vec::from_iter(plan.split(' '))).await?;
        let groups: Option<Vec<Group>> =
            serde_json::from_str(plan.lines().next().unwrap_or("null"))?;
        let old = groups
            .iter()
            .flatten()
            .flat_map(|it| it.remove.iter().flatten());
        let old = Vec::from_iter(
            old.map(|it| it.id.as_str())
                .filter(|id| !spared.iter().any(|it| id.starts_with(it))),
        );
        // Each has to fit into a command line.
        for part in old.chunks(10_000) {
            self.run(
                Path::new("/"),
                &[&["forget", "--prune"], part].concat(),
                self.counting("removing old backups"),
            )
            .await?;
        }
        Ok(())
    }

    /// Removes the data of no backup, which a failed [`Self::expire`] has left.
    pub async fn prune(&self) -> Result<(), RepositoryError> {
        self.run(
            Path::new("/"),
            &["prune"],
            self.counting("removing old backups"),
        )
        .await
    }

    /// Verifies its structure, and unless it `is_quick` all data.
    pub async fn check(&self, is_quick: bool) -> Result<(), RepositoryError> {
        const ACTIVITY: &str = "checking the repository";
        let arguments: &[_] = if is_quick {
            &["check"]
        } else {
            &["check", "--read-data"]
        };

        // The lock would keep backups out for hours. Without it, retention may look like damage.
        let unlocked = [arguments, &["--no-lock"]].concat();
        match self
            .run(Path::new("/"), &unlocked, self.counting(ACTIVITY))
            .await
        {
            Err(RepositoryError::Restic { .. }) => {
                self.run(Path::new("/"), arguments, self.counting(ACTIVITY))
                    .await
            }
            result => result,
        }
    }

    fn counting(&self, activity: &str) -> impl Fn(Output<'_>) {
        self.activity.send_replace(activity.to_owned());
        move |output| {
            if let Output::Read(bytes) = output {
                self.activity
                    .send_replace(format!("{activity}: {} MB read", bytes / 1_000_000));
            }
        }
    }

    pub(crate) async fn text(&self, arguments: &[&str]) -> Result<String, RepositoryError> {
        let mut text = String::new();
        let collect = |output: Output<'_>| {
            if let Output::Line(line) = output {
                text.extend([line, "\n"]);
            }
        };
        self.run(Path::new("/"), arguments, collect).await?;
        Ok(text)
    }

    async fn run(
        &self,
        directory: &Path,
        arguments: &[&str],
        mut show: impl FnMut(Output<'_>),
    ) -> Result<(), RepositoryError> {
        let start = Instant::now();
        loop {
            match restic::run(&self.access, directory, arguments, &mut show).await {
                Err(RepositoryError::Locked(_)) if start.elapsed() < LOCK_TIMEOUT => {
                    self.activity
                        .send_replace("waiting for a lock of the repository".to_owned());
                    // Only the locks of processes that have died.
                    restic::run(&self.access, directory, &["unlock"], |_| {}).await?;
                    sleep(start.elapsed() / 4).await;
                }
                result => return result,
            }
        }
    }
}
