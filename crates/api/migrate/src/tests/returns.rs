//! Obstacles of the return of a group that has moved.

use serde_json::{Value, json};

use super::{Recording, Row};

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    Row("back site", "", "", |_| {}),
    Row("back store", "", "", |_| {}),
    Row("back db", "parked", "db: an earlier move has parked it", |lab| lab.constrain("db", &["node.id==moved-to-netd"])),
    Row("back db", "foreign-service", "netd has a service db that no move has created", |lab| lab.create_in_netd("db", json!([]))),
    Row("back store --stop-order=web", "stop-order", "--stop-order lacks store", |lab| lab.group("store", "stops", json!([["web"], ["store"]]))),

    // Changes since the move.
    Row("back site", "changed:site", "site has changed in netd*(or use --ignore site)", |lab| lab.set("netd /services site Spec Labels changed", "yes")),
    Row("back site", "changed:site", "site has changed in the swarm", |lab| lab.container("site", "Env", ["A=1"])),
    Row("back store", "changed:store", "no setting for its ShmSize", |lab| lab.set("api /services store Spec Task Container ShmSize", 200 << 20)),
    Row("back site", "removed", "site has been removed from the swarm", |lab| lab.remove("swarm /services", "site")),
    Row("back site", "finished:site", "would run the finished site again", |lab| {
        lab.spec("site", "TaskTemplate RestartPolicy Condition", "none");
        lab.moved_as_is("site");
        lab.set("api /tasks site State", "complete");
    }),
    Row("back store", "active-job:store", "job store runs", |lab| {
        lab.set("netd /services store Spec Mode", json!({"ReplicatedJob": {}}));
        lab.moved_as_is("store");
    }),
    Row("back site", "logins", "registry login from before the move", |lab| {
        lab.group("site", "services site has_login", true);
        lab.set("netd /services site PreviousSpec Name", "site");
    }),
    Row("back site", "", "", |lab| lab.group("site", "services site has_login", true)),

    // Restrictions and clients.
    Row("back site", "restrictions", "of the ports of site", |lab| lab.set("api /services site Spec Ports 0 Rate", "1000/s")),
    Row("back site", "restrictions", "does not enforce ingress_from of n2", |lab| lab.set("n2 Doctor 0 About", "ingress_from")),
    Row("back site", "addresses blocks restrictions", "would not forward*does not enforce netd.rate*would admit the clients", |lab| {
        lab.push("api /blocks", json!({"Prefix": "203.0.113.9/32"}));
        lab.push("api /addresses", json!({
            "Address": "192.0.2.50", "Mode": "one", "HasAllPorts": true, "Constraints": [], "Holders": [], "Standbys": [], "Notes": [],
        }));
        lab.set("netd /services site Spec Labels netd.rate", "1000/s");
        lab.moved_as_is("site");
    }),
    Row("back site", "network-restriction:rear", "restriction encrypted only in netd*restriction netd.allow.from only in netd", |lab| {
        lab.set("api /cluster Cluster Spec Encrypted", true);
        for cluster in ["swarm", "netd"] {
            lab.set(&format!("{cluster} /networks rear Options netd.allow.from"), "api");
        }
    }),
    Row("back site", "senders", "processes of n1*12201/udp", |lab| {
        lab.publish("netd", "site", (12201, "udp", "host"));
        lab.moved_as_is("site");
        lab.set("netd /networks ingress IPAM Config 0 Subnet", "10.201.0.0/16");
        lab.push("n1 Facts senders", json!({"peer": "10.201.0.7:8080", "is_local": false}));
    }),

    // Services and containers that stay.
    Row("back site", "neighbour:guest", "container guest on n1 stays in netd", |lab| {
        lab.set("n1 Members", ["guest", "site.1.task"]);
        lab.push("n1 Tasks", "guest");
    }),
    Row("back site", "neighbour:store", "store stays in netd, and would lose site on their network", |lab| {
        let networks = lab.get("netd /services site Spec TaskTemplate Networks");
        lab.set("netd /services store Spec TaskTemplate Networks", networks);
    }),
    Row("back site", "left-service:late", "the swarm lacks late", |lab| {
        lab.create_in_netd("late", json!([]));
        lab.set("netd /services late Spec Labels com.docker.stack.namespace", "site");
    }),
    Row("back site", "taken-port:store", "store stays in netd, and has a port of site", |lab| lab.publish("netd", "store", (8081, "tcp", "host"))),
    Row("back store", "used-volume", "other stays in netd, and has a volume of store", |lab| lab.create_in_netd("other", mounts("volume", "files"))),
    Row("back store", "reader:backup", "backup binds*no longer find the volumes of store", |lab| {
        lab.create_in_netd("backup", mounts("bind", "/var/lib/netd/volumes"));
    }),
    Row("back store", "reader:db sockets", "db binds*watcher has Docker's socket", |lab| {
        lab.mount("db", "bind", "/var/lib/netd/volumes");
        lab.create_in_netd("watcher", mounts("bind", "/var/run/docker.sock"));
    }),
    Row("back store", "volume-rival:db", "the swarm's db waits for volume files", |lab| lab.mount("db", "volume", "files")),
    Row("back store", "used-volume", "container backup on n2 uses volume files", |lab| {
        lab.run("n2", "backup", json!([{"Name": "files", "Destination": "/data"}]));
    }),
    Row("back store", "used-volume", "container other of netd has volume files", |lab| lab.push("api /cluster/volumes files UsedBy", "other")),

    // Nodes.
    Row("back site", "nodes", "node n2 of netd: it is down*--ignore nodes", |lab| lab.set("api /nodes n2 State", "down")),
    Row("back store --ignore=nodes", "silent-writer", "store may still write on n2", |lab| lab.set("api /nodes n2 State", "down")),
    Row("back store --ignore=nodes", "absent", "node n2 is needed in both clusters", |lab| lab.set("n2 Facts", Value::Null)),
    Row("back site", "drains", "n1 takes no tasks only in netd", |lab| lab.availability("n1", "pause")),
    Row("back site", "start:site", "cannot start site on n1*(or use --ignore start:site)", |lab| lab.set("swarm /nodes n1 Spec Availability", "drain")),
    Row("back store", "start:store", "on n2: the node is not active", |lab| lab.set("swarm /nodes n2 Spec Availability", "drain")),
    Row("back store", "labels", "label disk, which differs on n1", |lab| {
        place_by_label(lab);
        lab.set("api /nodes n1 Spec Labels disk", "fast");
    }),
    Row("back store", "labels start:store", "on n2: its constraints exclude", |lab| {
        place_by_label(lab);
        lab.set("swarm /nodes n2 Spec Labels", json!({}));
    }),
    Row("back store", "labels start:store", "store is placed by the label dmz", |lab| {
        lab.constrain("store", &["Node.Labels.dmz!=true", "node.id==moved-to-netd"]);
        lab.moved_as_is("store");
        lab.set("swarm /nodes n2 Spec Labels dmz", "true");
    }),
    Row("back site", "start:site", "dockerd lacks the web:1 that it has run", |lab| lab.set("n1 images 0 Id", "sha256:other")),
    Row("back store", "no-image", "dockerd on n2 needs an image", |lab| lab.set("n2 images", json!([]))),
    Row("back store", "start:store", "a new task needs /srv/gone, which n2 lacks", |lab| {
        lab.mount("store", "bind", "/srv/gone");
        lab.moved_as_is("store");
        lab.push("n2 Missing", "/srv/gone");
    }),
    Row("back site", "start:site", "thief has its port", |lab| {
        lab.create("thief");
        lab.publish("swarm", "thief", (8081, "tcp", "host"));
        lab.task("thief", "ready");
    }),
    Row("back site", "start:site", "cannot start site on n2", |lab| {
        make_global(lab);
        lab.set("swarm /nodes n2 Spec Availability", "pause");
    }),
    Row("back site", "outsiders", "site would leave n2", |lab| {
        make_global(lab);
        lab.leave_swarm();
    }),
    Row("back store", "room", "the swarm has no room for the reservations of store on n2", |lab| {
        for service in ["store", "db"] {
            lab.spec(service, "TaskTemplate Resources Reservations MemoryBytes", 3_u64 << 30);
        }
        lab.moved_as_is("store");
    }),

    // Volumes.
    Row("back store", "files", "something still writes to*--ignore files", |lab| lab.set("n2 Facts volumes files HasLateFiles", true)),
    Row("back store", "disk", "n2: dockerd's directory lacks room for copies of 9 MiB", |lab| lab.set("n2 Shortage", "9 MiB")),
    Row("back store", "scripts", "n1: /etc/cron.d/dump looks for volumes", |lab| lab.push("n1 Scripts", "/etc/cron.d/dump")),
    Row("back store", "prunes", "install catatonit", |lab| lab.push("n2 Missing", "/usr/bin/catatonit")),
    Row("back store", "backups", "netd's backups of files would end", |lab| lab.set("api /backups Spec Schedule", "manual")),
    Row("back store", "lost-volume", "netd has no volume files", |lab| lab.remove("api /cluster/volumes", "files")),
    Row("back store", "busy-volume", "volume files is being moved or restored", |lab| lab.set("api /cluster/volumes files IsAwaited", true)),
    Row("back store", "other-volume", "volume files on n2 has other options", |lab| lab.set("n2 Facts volumes files Options device", "/srv/device")),
    Row("back store", "left-volume:more", "store has volume more only in netd", |lab| lab.copy("api /cluster/volumes", "files", "more")),
    Row("back store", "left-volume:files", "volume files has no service any more", |lab| {
        lab.remove("swarm /services", "store");
        lab.remove("netd /services", "store");
        lab.create("store");
    }),
    Row("back store", "unnamed", "empty /data/unnamed", |lab| lab.group("store", "services store volumes 0 unnamed_at", "/data/unnamed")),
    Row("back store --ignore=unnamed", "shared-unnamed", "replicas of store would share the files", |lab| {
        lab.group("store", "services store volumes 0 unnamed_at", "/data/unnamed");
        lab.set("netd /services store Spec Mode Replicated Replicas", 2);
        lab.moved_as_is("store");
    }),
    Row("back store", "replicas", "store.1 has files in the unnamed volume*--ignore replicas", |lab| {
        lab.copy("api /cluster/volumes", "files", "unnamed");
        lab.set("api /cluster/volumes unnamed Services", json!([]));
        lab.set(&format!("api /cluster/volumes unnamed Labels {}", api::Volume::ANONYMOUS), "");
    }),
    Row("back store", "copies", "store has fewer tasks than copies of its volumes*n1, n2", |lab| copy_on_n1(lab, "files")),
    Row("back store", "slot-places", "cannot place the slots of store with their volumes on n1, n2", |lab| {
        lab.mount("store", "volume", "of-{{.Task.Slot}}");
        copy_on_n1(lab, "of-2");
    }),
];

fn mounts(kind: &str, source: &str) -> Value {
    json!([{"Type": kind, "Source": source, "Target": "/data"}])
}

fn place_by_label(lab: &mut Recording) {
    lab.constrain(
        "store",
        &["node.labels.disk==fast", "node.id==moved-to-netd"],
    );
    lab.moved_as_is("store");
    lab.set("swarm /nodes n2 Spec Labels disk", "fast");
    lab.set("api /nodes n2 Spec Labels disk", "fast");
}

/// Makes `site` a global service, with a task of netd on n2.
fn make_global(lab: &mut Recording) {
    lab.mode("site", "Global");
    lab.constrain("site", &["node.id==moved-to-netd"]);
    lab.moved_as_is("site");
    lab.set("api /tasks site Node", "n2");
}

/// Gives `store` a second volume in netd and in the journal. It is on n1, and neither has an owner.
pub(super) fn copy_on_n1(lab: &mut Recording, name: &str) {
    lab.constrain("store", &["node.id==moved-to-netd"]);
    lab.moved_as_is("store");
    lab.set("api /cluster/volumes files Owner", "");
    lab.copy("api /cluster/volumes", "files", name);
    lab.set("api /cluster/volumes 1 Node", "n1");
    let copy = json!({"node": "n1", "source": name, "name": name, "had_files": true});
    lab.push("journal groups 1 services store volumes", copy);
}
