//! Obstacles of a move that concern one service.

use std::time::SystemTime;

use serde_json::json;

use super::{Recording, Row};

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    // The state of tasks.
    Row("move db", "parked", "db: an earlier move has parked it", |lab| lab.constrain("db", &["node.hostname==n2", "node.id==moved-to-netd"])),
    Row("move web", "updating", "web: it is being updated", |lab| lab.set("swarm /services web UpdateStatus State", "updating")),
    Row("move web", "paused-update:web", "its update is paused*(or use --ignore web)", |lab| lab.set("swarm /services web UpdateStatus State", "paused")),
    Row("move db", "running-job", "the job runs", |lab| lab.mode("db", "ReplicatedJob")),
    Row("move db", "finished:db", "netd would run its finished tasks again", |lab| {
        lab.stop("db");
        lab.mode("db", "Global");
        lab.spec("db", "TaskTemplate RestartPolicy Condition", "on-failure");
    }),
    Row("move web", "unhealthy:web", "1 of its 2 tasks are healthy", |lab| lab.spec("web", "Mode Replicated Replicas", 2)),
    Row("move web", "unhealthy:web", "not all of its tasks are healthy", |lab| {
        lab.mode("web", "Global");
        lab.task("web", "starting");
    }),
    Row("move web", "reruns", "its tasks run only once", |lab| lab.spec("web", "TaskTemplate RestartPolicy Condition", "none")),
    Row("move web", "twice", "would run twice", |lab| lab.set("n1 Listeners web ports", json!([]))),
    Row("move web", "peers", "connected to each other", |lab| {
        lab.start("web", "n1");
        lab.push("n1 Listeners web peers", "10.77.0.2:80");
    }),
    Row("move web", "rollback", "web: it has been updated within a day*--ignore rollback", |lab| {
        let previous = lab.get("swarm /services web Spec");
        lab.set("swarm /services web PreviousSpec", previous);
        lab.set("swarm /services web UpdatedAt", humantime::format_rfc3339(SystemTime::now()).to_string());
        lab.container("web", "Env", ["NEW=1"]);
    }),
    Row("move web", "refused", "web: netd refuses it: no such log driver", |lab| lab.set("refusal", "no such log driver")),

    // Groups that stop.
    Row("move shop", "restarts:web", "web: all services of its group start at once", |lab| {
        shop(lab);
        lab.spec("web", "TaskTemplate RestartPolicy Delay", 300_000_000_000_u64);
    }),
    Row("notes order nothing shows", "order", "one of db, web writes to another", idle_client),
    Row("notes order nothing shows --stop-order=web --stop-order=db", "", "", idle_client),

    // Placement.
    Row("move db", "roles", "placed by role, and n2 has another in netd", |lab| {
        lab.constrain("db", &["node.role==worker"]);
        lab.set("api /nodes n2 Role", "manager");
    }),
    Row("move db", "node-settings", "placed by the engine label ssd", |lab| {
        lab.constrain("db", &["engine.labels.ssd==yes"]);
        lab.set("swarm /nodes n2 Description Engine Labels ssd", "yes");
    }),
    Row("move db", "node-settings", "it reserves gpu: add that to the setting `generic_resources` of n2", |lab| {
        lab.spec("db", "TaskTemplate Resources Reservations GenericResources", json!([{"DiscreteResourceSpec": {"Kind": "gpu"}}]));
    }),
    Row("move db", "labels", "placed by the label disk, which differs on n2", |lab| {
        lab.constrain("db", &["node.labels.disk==fast"]);
        lab.set("swarm /nodes n2 Spec Labels disk", "fast");
        lab.set("api /nodes n2 Spec Labels disk", "slow");
    }),
    Row("move db", "inactive-node:n2", "n2 is paused in the swarm*--ignore n2", |lab| lab.set("swarm /nodes n2 Spec Availability", "pause")),
    Row("move db", "inactive-node:n2", "it runs on n2, which takes no tasks of netd", |lab| lab.availability("n2", "drain")),
    Row("move anywhere", "drains", "n1 takes no tasks only in the swarm", |lab| {
        lab.create("anywhere");
        lab.set("swarm /nodes n1 Spec Availability", "pause");
    }),
    Row("move web", "places", "its ports answer only on n1", |lab| lab.constrain("web", &[])),
    Row("notes failover empty volumes", "failover", "its empty volumes keep it on n2", |lab| {
        lab.constrain("db", &[]);
        lab.set("n2 Facts volumes rows HasFiles", false);
    }),
    Row("move reading", "sockets", "reading has Docker's socket", |lab| {
        lab.create("reading");
        lab.mount("reading", "bind", "/srv/shared");
        lab.mount("reading", "bind", "/srv/docker.sock");
        lab.start("reading", "n1");
    }),
    Row("move idle", "idle-binds:idle", "not clear which node has the files of its binds", |lab| {
        lab.create("idle");
        lab.constrain("idle", &["node.platform.os==linux"]);
        lab.mount("idle", "bind", "/srv/shared");
    }),
    Row("move db shipper asleep", "copies split-volume", "asleep: without a task it is not clear whether its volumes on n1, n2", |lab| {
        for service in ["shipper", "asleep"] {
            lab.create(service);
            lab.mount(service, "volume", "rows");
        }
        lab.mode("shipper", "Global");
        lab.start("shipper", "n1");
        lab.start("shipper", "n2");
        lab.set("n1 Facts volumes rows HasFiles", false);
    }),

    // Volumes and binds.
    Row("move db", "", "", |lab| lab.unnamed_volume("db", "n2")),
    Row("move web", "replicas", "replicas have files in unnamed volumes at /data/unnamed*--ignore replicas", |lab| {
        lab.start("web", "n1");
        lab.unnamed_volume("web", "n1");
    }),
    Row("move db", "unused", "rows also has files on n1", |lab| lab.volume("n1", "rows")),
    Row("plan", "copies split-volume", "db: volume rows has files on n1, n2", |lab| {
        lab.stop("db");
        lab.constrain("db", &[]);
        lab.volume("n1", "rows");
    }),
    Row("move db", "blocked-volume", "has blocked volume rows on n2", |lab| lab.set("n2 Facts volumes rows Link", "_data")),
    Row("move db", "links", "volume rows is a link to /srv/rows on n2", |lab| lab.set("n2 Facts volumes rows Link", "/srv/rows")),
    Row("move db", "options", "rows on n2 lacks the options", |lab| lab.container("db", "Mounts 0 VolumeOptions DriverConfig Options type", "tmpfs")),
    Row("move db", "mount-point", "volume rows is a mount point on n2", |lab| lab.set("n2 Facts volumes rows IsMountPoint", true)),
    Row("move db", "driver", "volume rows has the driver rexray", |lab| lab.set("n2 Facts volumes rows Driver", "rexray")),
    Row("move db", "other-volume", "netd has a volume rows already", |lab| lab.copy("api /cluster/volumes", "files", "rows")),
    Row("move db", "missing-path", "a new task needs /srv/device, which n2 lacks", |lab| {
        lab.set("n2 Facts volumes rows Options", json!({"type": "none", "o": "bind", "device": "/srv/device"}));
        lab.push("n2 Missing", "/srv/device");
    }),
    Row("move db", "covered", "another mount covers the one at /data*--ignore covered", |lab| {
        lab.push("n2 Facts containers db Mounts", json!({"Source": "/etc/localtime", "Destination": "/etc/localtime"}));
        lab.push("n2 CoveredMounts", "/data");
    }),
    Row("move db", "writers", "second writer of /srv/shared", |lab| {
        lab.stop("db");
        lab.mode("db", "ReplicatedJob");
        lab.mount("db", "bind", "/srv/shared");
    }),
    Row("plan", "reader:web", "db: web binds /var/lib/docker/volumes*web: it binds /var/lib/docker/volumes", |lab| {
        lab.mount("web", "bind", "/var/lib/docker/volumes");
    }),
    Row("move web", "reader:web", "it binds /var/lib/docker/volumes/rows/_data", |lab| {
        lab.volume("n1", "inner");
        lab.set("n1 Facts volumes inner Options", json!({"type": "none", "o": "bind", "device": "/var/lib/docker/volumes/rows/_data"}));
        lab.mount("web", "volume", "inner");
    }),
    Row("move db", "reader:web", "web binds /srv/link, and would no longer find", |lab| {
        lab.mount("web", "bind", "/srv/link");
        lab.set("n2 Respell /srv/link", ["/var/lib/docker/volumes/rows"]);
    }),
    Row("move db", "volume-rival:other", "container other on n1 has another volume rows", |lab| {
        lab.volume("n1", "rows");
        lab.set("n1 Facts volumes rows HasFiles", false);
        
        lab.run("n1", "other", json!([{"Name": "rows", "Destination": "/data"}]));
    }),

    // Templates.
    Row("move many", "slots", "the swarm cannot place a slot with its volume", |lab| on_both_nodes(lab, "volume", "of-{{.Task.Slot}}")),
    Row("move many", "templates:many", "slots without a task would stay behind*not clear which volumes its templates name", |lab| {
        lab.create("many");
        lab.mount("many", "volume", "{{.Node.Hostname}}-{{.Task.Slot}}");
    }),
    Row("move many", "templates:many", "or a config has an ID*bind has an ID", |lab| {
        lab.create("many");
        lab.mode("many", "Global");
        lab.container("many", "Hostname", "mq-{{.Node.ID}}");
        lab.mount("many", "volume", "of-{{.Task.Slot}}");
        lab.start("many", "n1");
    }),
    Row("move many", "templates:many", "its tasks know their slots", |lab| {
        on_both_nodes(lab, "bind", "/srv/shared");
        // It is `myid={{.Task.Slot}}`.
        lab.push("swarm /configs", json!({"ID": "myid", "Spec": {"Name": "myid", "Templating": {}, "Data": "bXlpZD17ey5UYXNrLlNsb3R9fQ=="}}));
        lab.container("many", "Configs", json!([{"ConfigID": "myid", "ConfigName": "myid"}]));
    }),
    Row("move db", "slot-places", "its slots have gaps", |lab| {
        lab.container("db", "Env", ["SLOT={{.Task.Slot}}"]);
        lab.set("n2 Facts containers db Names", ["/db.3.task"]);
    }),

    // Ports, networks and addresses.
    Row("move web", "closed-ports:web icc", "would be open in netd*ignores enable_icc", |lab| {
        lab.set("swarm /networks front Internal", true);
        lab.set("swarm /networks front Options com.docker.network.bridge.enable_icc", "false");
    }),
    Row("move web", "taken-port:web", "another server has its port 8080 on n1", |lab| lab.stop("web")),
    Row("move web", "taken-port:site", "site of netd has its port 8080 too", |lab| lab.publish("netd", "site", (8080, "tcp", "host"))),
    Row("move web", "binding", "its port 8080 answers only on 127.0.0.1", |lab| lab.set("n1 Facts containers web Ports 0 IP", "127.0.0.1")),
    Row("move web", "", "", |lab| lab.push("n1 ProxiedPorts", 8080)),
    Row("move web", "ipv6", "port 8080 would refuse IPv6", |lab| {
        lab.push("n1 ProxiedPorts", 8080);
        lab.set("n1 Facts has_public_ipv6", true);
    }),
    Row("move web", "senders", "processes of n1*12201/udp", |lab| {
        lab.publish("swarm", "web", (12201, "udp", "host"));
        lab.push("n1 Facts senders", json!({"peer": "127.0.0.1:12201", "is_local": true}));
    }),
    Row("move web", "driver", "network front has the driver macvlan", |lab| lab.set("swarm /networks front Driver", "macvlan")),
    Row("move web", "driver", "secret key comes from a plugin", |lab| {
        lab.push("swarm /secrets", json!({"ID": "key", "Spec": {"Name": "key", "Driver": {"Name": "vault"}}}));
        lab.container("web", "Secrets", json!([{"SecretID": "key", "SecretName": "key"}]));
    }),
    Row("move web", "neighbour:guest", "container guest on n2 would lose it on network front*--ignore guest", |lab| {
        lab.run("n2", "guest", json!([]));
        lab.set("n2 Facts containers guest NetworkSettings Networks front", json!({}));
    }),
    Row("move web", "subnets", "10.201.3.4, which is hidden by netd's network ingress", |lab| lab.container("web", "Env", ["DB=10.201.3.4:5432"])),
    Row("move web", "sources", "it names the node 192.0.2.1", |lab| {
        lab.set("swarm /nodes n1 Status Addr", "192.0.2.1");
        lab.container("web", "Env", ["SMTP_HOST=192.0.2.1"]);
    }),
    Row("move web", "sources", "it uses 192.0.2.1:2378, a server of a node", |lab| {
        lab.set("swarm /nodes n1 Status Addr", "192.0.2.1");
        lab.push("n1 Listeners web peers", "192.0.2.1:2378");
    }),
    Row("move web", "gateway", "host-gateway is", |lab| lab.container("web", "Hosts", ["host-gateway host"])),
    Row("move web", "clients gateway sources vips", "dockerd's bridges*in netd they keep their own addresses*the VIP of web", |lab| {
        lab.publish("swarm", "web", (8085, "tcp", "ingress"));
        lab.set("swarm /services web Endpoint VirtualIPs", json!([{"Addr": "10.0.0.5/24"}]));
        lab.container("web", "Env", ["PEERS=10.0.0.5,172.18.0.1,10.0.0.0/8"]);
    }),
    Row("move db", "clients", "/data/acl names 10.0.0.0/8", |lab| {
        lab.publish("swarm", "db", (8085, "tcp", "ingress"));
        lab.push("n2 Prefixes", json!(["/data/acl", ["10.0.0.0/8"]]));
    }),
    Row("move web", "exposed", "answer on the public IPv6 addresses of n1", |lab| {
        lab.publish("swarm", "web", (8085, "tcp", "ingress"));
        lab.set("n1 Facts has_public_ipv6", true);
    }),

    // Images.
    Row("move web", "images", "db runs another image*has lost the name web:1 on n1", |lab| {
        lab.set("n1 Facts containers web Image", "sha256:old");
        lab.set("n1 Facts containers web ImageID", "sha256:old");
    }),
    // The same image in containerd's store.
    Row("move web", "", "", |lab| {
        lab.start("web", "n1");
        let classic = lab.get("n1 images 0 Id");
        lab.set("n1 Facts containers web ImageID", "sha256:manifest");
        for node in ["n1", "n2"] {
            lab.set(&format!("{node} Facts image_identities"), json!({"sha256:manifest": "web", classic.as_str().unwrap(): "web"}));
        }
    }),
    Row("move web", "mixed-images", "its tasks run different images as web:1", |lab| {
        lab.start("web", "n1");
        lab.set("n1 Facts containers web ImageID", "sha256:old");
    }),
];

fn shop(lab: &mut Recording) {
    lab.stack("web", "shop");
    lab.stack("db", "shop");
    lab.set("n1 Listeners web ports", json!([]));
    lab.set("swarm /services web Endpoint Ports", json!([]));
}

/// `web` has data, shares a network with `db`, and shows no connection to its published port.
fn idle_client(lab: &mut Recording) {
    shop(lab);
    let networks = lab.get("swarm /services web Spec TaskTemplate Networks");
    lab.spec("db", "TaskTemplate Networks", networks);
    lab.publish("swarm", "db", (5433, "tcp", "host"));
    lab.mount("web", "bind", "/srv/web");
    lab.set("n1 Listeners web ports", [80]);
}

/// Adds the service `many`, with a mount and a task on each node.
fn on_both_nodes(lab: &mut Recording, kind: &str, source: &str) {
    lab.create("many");
    lab.mount("many", kind, source);
    lab.start("many", "n1");
    lab.start("many", "n2");
}
