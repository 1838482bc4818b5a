//! Obstacles of repeated and interrupted commands, of the waits after a change, and of the end of a takeover.

use serde_json::json;

use super::returns::copy_on_n1;
use super::{Recording, Row};

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    // A move of a group that has moved.
    Row("move site", "", "", |_| {}),
    Row("move site", "removed", "only the swarm has site", |lab| lab.remove("netd /services", "site")),
    Row("move store", "files", "something still writes to*--ignore files", |lab| lab.set("n2 Facts volumes files HasLateFiles", true)),
    Row("move site", "only-tasks:site", "only the swarm runs site now", |lab| {
        lab.set("api /services site Running", 0);
        lab.task("site", "running");
    }),

    // Interrupted moves.
    Row("back site", "only-tasks:site", "site has 0 replicas in the swarm", |lab| {
        lab.group("site", "phase", "switching");
        lab.constrain("site", &["node.hostname==n1"]);
    }),
    Row("back site", "changed:site", "site has changed in netd", |lab| {
        lab.group("site", "phase", "resuming");
        lab.set("netd /services site Spec Labels changed", "yes");
    }),
    Row("back site", "blocks neighbour:guest", "container guest on n1 stays in netd*would admit the clients", |lab| {
        lab.group("site", "phase", "resuming");
        lab.push("api /blocks", json!({"Prefix": "203.0.113.9/32"}));
        lab.push("n1 Members", "guest");
        lab.push("n1 Tasks", "guest");
    }),
    Row("back store", "start:store", "on n2: the node is not active", |lab| {
        lab.group("store", "phase", "switching");
        lab.set("swarm /nodes n2 Spec Availability", "drain");
    }),
    Row("back store", "empty:files", "volume files on n2 has lost its files*(or use --ignore empty:files)", pruned),
    // A stack that is down does not wait for the spelling of a name.
    Row("back store --ignore=typo", "empty:files", "has lost its files", pruned),

    // Waits.
    Row("after-move store", "", "", |_| {}),
    Row("after-move store", "tasks:store", "store runs 0 of 1 tasks", |lab| lab.set("netd /tasks", json!([]))),
    Row("after-move store --ignore=tasks:store", "", "", |lab| {
        lab.set("n2 Listeners store ports", json!([]));
        lab.set("api /cluster/volumes files UsedBy", json!([]));
    }),
    Row("after-move store", "listeners", "store does not listen on port 8080*(or use --ignore listeners)", |lab| lab.set("n2 Listeners store ports", json!([]))),
    Row("after-move store", "volumes:store", "without its volume files on n2 (or use --ignore volumes:store)", |lab| {
        lab.set("api /cluster/volumes files UsedBy", json!([]));
    }),
    Row("after-back store", "idle-copy", "the swarm has put no task of store on n1", |lab| {
        copy_on_n1(lab, "files");
        lab.start("store", "n2");
        lab.start("store", "n2");
    }),

    // The end of the swarm.
    Row("finish", "", "", Recording::remove_unmoved),
    Row("finish", "not-moved scattered", "the swarm still has db*the swarm still has web*scattered of no service has files on n1, n2", |lab| {
        lab.volume("n1", "scattered");
        lab.volume("n2", "scattered");
    }),
    Row("finish", "autolock drains labels", "other values for dmz*no tasks only in the swarm*only the swarm has autolock", |lab| {
        lab.remove_unmoved();
        lab.set("swarm /nodes n1 Spec Labels dmz", "true");
        lab.set("swarm /nodes n1 Spec Availability", "pause");
        lab.set("swarm /swarm Spec EncryptionConfig AutoLockManagers", true);
    }),
    Row("finish", "changed:site files", "something still writes to*site has changed in the swarm since", |lab| {
        lab.remove_unmoved();
        lab.container("site", "Env", ["A=1"]);
        lab.set("n2 Facts volumes files HasLateFiles", true);
    }),
    Row("finish", "only-tasks:site only-tasks:store", "netd has no service site*store lacks tasks in netd", |lab| {
        lab.remove_unmoved();
        lab.remove("netd /services", "site");
        lab.set("api /services store Running", 0);
    }),
    Row("finish", "neighbour:guest", "container guest on n2 would lose network rear", |lab| {
        lab.remove_unmoved();
        lab.run("n2", "guest", json!([]));
        lab.set("n2 Facts containers guest NetworkSettings Networks rear", json!({}));
    }),
    Row("finish", "refused-device:spare", "netd does not get volume spare on n1: no such type", |lab| {
        lab.remove_unmoved();
        lab.volume("n1", "spare");
        lab.set("n1 Facts volumes spare Options device", "/dev/sdb");
        lab.set("n1 Declare", "no such type");
    }),
    Row("back site", "ended", "has ended the swarm", ended),
    Row("finish", "socket", "the swarm has ended on n1, but dockerd keeps its socket for wiki", |lab| {
        ended(lab);
        lab.remove_unmoved();
        lab.set("n1 Facts info Swarm", json!({"LocalNodeState": "inactive"}));
        lab.run("n1", "wiki", json!([]));
    }),

    // The end of the journal.
    Row("forget", "journal", "site needs the journal*store needs the journal", |_| {}),
    Row("forget", "journal", "store needs the journal", removed_from_both),
    Row("forget", "", "", |lab| {
        removed_from_both(lab);
        lab.remove("api /cluster/volumes", "files");
    }),
    Row("forget", "devices socket", "`finish` has not ended dockerd on n1*a prune could then remove the volumes files", |lab| {
        ended(lab);
        lab.push("journal devices", "files");
        lab.set("api /cluster/volumes files UsedBy", json!([]));
    }),
    #[cfg(target_os = "linux")]
    Row("restore", "restore", "start dockerd, or remove", |_| {}),
];

/// A prune has taken the volume of `store` after the stop of its task.
fn pruned(lab: &mut Recording) {
    lab.group("store", "phase", "switching");
    lab.group("store", "has_taken", false);
    lab.remove("api /cluster/volumes", "files");
}

/// `finish` has ended the swarm, of which n1 was the only node.
fn ended(lab: &mut Recording) {
    let (own, theirs) = (lab.get("api /nodes n1 ID"), lab.get("swarm /nodes n1 ID"));
    lab.set("journal is_final", true);
    lab.set(&format!("journal nodes {}", own.as_str().unwrap()), theirs);
}

fn removed_from_both(lab: &mut Recording) {
    for service in ["site", "store"] {
        lab.remove("swarm /services", service);
        lab.remove("netd /services", service);
    }
}
