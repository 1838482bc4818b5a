//! The kinds of problems. An entry of the table declares a code, its topic, its title, and its lines in the manual.
//!
//! To add a problem, add an entry, a row in `leader/tests/problems.rs`, and a call of `leads_on` in a lab. Then generate
//! `docs/reference/problems.md` again: `NETD_WRITE_DOCS=1 cargo xtask test reference_is_current`. Scripts look for the names.

macro_rules! codes {
    ($($code:ident $name:literal $topic:literal $severity:ident $title:literal $meaning:literal $next:literal;)*) => {
        /// The kind of a problem.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $(#[doc = $meaning] $code,)*
        }

        impl Code {
            /// Each code with its meaning, and its next commands.
            #[cfg(test)]
            pub(super) const ALL: &[(Self, &str, &str)] = &[$((Self::$code, $meaning, $next)),*];

            #[must_use]
            pub fn named(name: &str) -> Option<Self> {
                match name {
                    $($name => Some(Self::$code),)*
                    _ => None,
                }
            }

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            /// An object has at most one problem of a topic.
            #[must_use]
            pub const fn topic(self) -> &'static str {
                match self { $(Self::$code => $topic,)* }
            }

            #[must_use]
            pub fn title(self, object: &str) -> String {
                match self { $(Self::$code => format!($title, object),)* }
            }

            pub(super) const fn is_critical(self) -> bool {
                match self { $(Self::$code => codes!(@$severity),)* }
            }
        }
    };
    (@Critical) => { true };
    (@Warning) => { false };
}

impl Code {
    /// The key of an object's problem with this code.
    pub(crate) fn key(self, object: impl std::fmt::Display) -> String {
        format!("{}/{object}", self.topic())
    }
}

codes! {
    NoQuorum "no-quorum" "quorum" Critical "Manager {} has no quorum"
        "The manager that answers does not reach a majority of the managers. See [The quorum is lost](../repair/lost-quorum.md)."
        "`--stale node ls`";
    NodeDown "node-down" "node" Critical "Node {} is down"
        "The node sends no heartbeats. A worker may be down once it is drained and has no tasks. See [A node is lost](../repair/lost-node.md)."
        "`events --node`";
    NodeLeft "node-left" "node" Warning "Node {} has left the cluster"
        "The node has left, is not drained, and is still in the list."
        "`node rm`, or `node inspect` while the node cannot be removed";
    NodeNotReady "node-not-ready" "node" Critical "Node {} is not ready"
        "The node cannot run new tasks."
        "`status` on the node";
    ManagerUnreachable "manager-unreachable" "node" Critical "Manager {} does not follow the log"
        "The node is ready, but its manager has stored nothing for 10 s. It may be locked, or have a full disk."
        "`cluster inspect` on the node";
    NodeFault "node-fault" "fault" Warning "Node {} has a fault"
        "The node takes tasks, but a part of its network does not work: gossip, encryption, a published port, or a single object."
        "`doctor` on the node";
    DiskFull "disk-full" "disk" Warning "The disk of node {} is filling up"
        "Less than 15 % of the inodes are free, or less than 15 % of the bytes and less than 50 GiB. It is critical below 10 % and 10 GiB, or below 256 MiB. See [A disk is full](../repair/full-disk.md)."
        "`image prune --all` on the node";
    TasksMissing "tasks-missing" "service" Warning "Service {} lacks tasks"
        "A task finds no node, is on a node that is down, or has ended and has no running successor. It is critical if no task runs. A task with the restart condition `none` may end with status 0. See [A task is pending](../repair/pending-task.md)."
        "`service ps`, `service logs`, `service restart`, `volume recover` or `node recover`";
    TasksFailing "tasks-failing" "service" Warning "The tasks of service {} keep ending"
        "One replica has ended by itself three times, with any exit status, and at most ten minutes apart. The problem ends with another specification, or when the replica has run three times as long as the longest of those intervals: at least 30 s, and at most ten minutes. It is critical if all replicas keep ending."
        "`service logs`, or `service ps` if the tasks have not started";
    UpdatePaused "update-paused" "service" Critical "The update of service {} is paused"
        "Too many tasks have failed in an update or a rollback. See [Updates](../applications/updates.md)."
        "`service rollback`, or `service ps` for a rollback";
    JobFailed "job-failed" "service" Warning "Job {} has failed"
        "The last run of a scheduled job has failed, or another job has no attempts left. It ends with a run that succeeds, or when the job is removed. See [Jobs](../applications/jobs.md)."
        "`service logs`, or `service ps` if no task has started";
    JobLate "job-late" "service" Warning "Job {} is late"
        "A scheduled run has had no node for a minute, has kept the next run waiting for a minute, or is on a node that is down."
        "`service ps`, `service restart`, `volume recover` or `node recover`";
    VolumeStuck "volume-stuck" "move" Warning "Volume {} cannot move"
        "A drain or a constraint needs the volume on another node, and its move has failed."
        "`volume ls`";
    VolumeContested "volume-contested" "copy" Critical "Volume {} has two copies"
        "After a restore, a node has a copy that may be newer than the copy in use."
        "`volume ls`";
    BackupFailed "backup-failed" "backup" Critical "The backup of {} has failed"
        "The last attempt has failed. See [A backup fails](../repair/failed-backup.md)."
        "`backup now` or `backup check`; `backup status` while the node is down";
    BackupOverdue "backup-overdue" "backup" Critical "The backup of {} is overdue"
        "A backup has not begun an hour after its time, or has not ended after a day."
        "`backup status`";
    RestoreIncomplete "restore-incomplete" "backup" Critical "The data of {} is not restored"
        "The data is lost with its node or cluster, or its restore has not ended."
        "`node recover`, `backup restore`, `backup status` or `service ps`";
    AddressFault "address-fault" "address" Critical "Floating address {} has a fault"
        "No node holds the address, several do, or its hook fails. See [Floating addresses](../network/addresses.md)."
        "`address ls`";
    CertificateFails "certificate-fails" "order" Warning "The CA issues no certificate for {}"
        "The last order for a route's host has failed. It is critical if the host has no valid certificate. See [Certificates](../network/certificates.md#if-an-order-fails)."
        "`certificate ls`";
    CertificateExpires "certificate-expires" "certificate" Warning "Certificate {} is at the end of its validity"
        "A route uses a certificate with less than 14 days and less than a quarter of its lifetime left. It is critical once the certificate has expired. See [Certificates](../network/certificates.md)."
        "`certificate ls`";
    AlertFails "alert-fails" "alert" Warning "Alert {} is not delivered"
        "The last request to the receiver has failed, or the alert is suspended after a restore of the cluster. See [Get alerts](../operate/alerts.md#if-delivery-fails)."
        "`alert ls`";
}
