//! Obstacles of a move that concern nodes, whole clusters, and the command line.

use serde_json::json;

use super::{Recording, Row};

#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    Row("plan", "", "", |_| {}),
    Row("prepare", "", "", |_| {}),
    Row("move web db", "", "", |_| {}),
    Row("move wbe", "stacks", "no stack wbe", |_| {}),
    Row("move web", "stacks", "db, web share networks*name all of them", |lab| lab.mount("web", "volume", "rows")),
    Row("move db --stop-order=bd", "stop-order", "the swarm has no service bd", |_| {}),
    Row("plan --ignore=unamed", "unknown-name", "--ignore unamed: it is neither the code of an obstacle nor the name", |_| {}),
    Row("move web --ignore=tasks", "unknown-name", "use --ignore tasks:SERVICE", |_| {}),
    Row("back site --ignore=updating", "unknown-name", "the obstacle updating cannot be accepted", |_| {}),
    Row("finish --ignore=typo", "unknown-name", "--ignore typo", Recording::remove_unmoved),
    Row("plan --ignore=web --ignore=store --ignore=n2 --ignore=rows --ignore=front --ignore=guest --ignore=neighbour:gone --ignore=", "", "", |lab| {
        lab.push("n2 Tasks", "guest");
    }),
    // The container may be on the silent node.
    Row("back site --ignore=guest", "nodes", "node n2 of netd: it is down", |lab| lab.set("api /nodes n2 State", "down")),
    Row("move db", "absent", "node n2 of netd: it is down", |lab| lab.set("api /nodes n2 State", "down")),
    Row("move web", "absent", "node n2 of the swarm is down", |lab| lab.set("swarm /nodes n2 Status State", "down")),
    Row("plan", "no-swarm", "manages a swarm\nn1: dockerd is locked*\nn2: dockerd is no active manager", |lab| {
        lab.set("n1 Facts info Swarm", json!({"LocalNodeState": "locked"}));
    }),
    Row("move web", "old-release", "all nodes need this release", |lab| lab.set("hold", "None")),
    Row("move web", "concurrent", "has changed the journal", |lab| lab.set("rival", true)),
    Row("prepare", "data-path-port", "both clusters use UDP port 4789", |lab| lab.set("netd /swarm DataPathPort", 4789)),
    Row("move web", "autolock", "only the swarm has autolock*(or use --ignore autolock)", |lab| {
        lab.set("swarm /swarm Spec EncryptionConfig AutoLockManagers", true);
    }),
    Row("plan", "ingress", "only the swarm encrypts its ingress network", |lab| lab.set("swarm /networks ingress Options encrypted", "")),
    Row("plan", "", "", |lab| {
        lab.set("swarm /networks ingress Options encrypted", "");
        lab.set("api /cluster Cluster Spec Encrypted", true);
    }),
    Row("move web", "outsiders", "n2 is only in netd", Recording::leave_swarm),
    Row("move web", "sockets", "db has Docker's socket, and would see only", |lab| lab.mount("db", "bind", "/var/run/docker.sock")),
    Row("move web db", "", "", |lab| lab.mount("db", "bind", "/var/run/docker.sock")),
    Row("plan", "sockets", "n1: container router has Docker's socket", |lab| lab.run("n1", "router", json!([{"Source": "/run/docker.sock"}]))),
    Row("plan", "containers encryption firewall forwarding gossip tunnel underlay", "n2: it fails", |lab| {
        for check in ["containers", "encryption", "firewall", "forwarding", "gossip", "tunnel", "underlay", "mtu"] {
            lab.fail_doctor(check);
        }
    }),
    Row("plan", "masquerade", "n2: with masquerading in eBPF", |lab| lab.copy("n2 Doctor", "forwarding", "masquerade")),
    Row("plan", "userns-remap", "n1: dockerd shifts the owners of files", |lab| lab.push("n1 Facts restrictions", "userns-remap")),
    Row("plan", "outbound", "n1: docker_gwbridge keeps the swarm's tasks", |lab| lab.push("n1 Facts restrictions", "outbound")),
    Row("plan", "authorization-plugins icc ip no-new-privileges seccomp-profile selinux-enabled", "the restriction icc of dockerd does not hold", |lab| {
        lab.set("n2 Facts restrictions", ["authorization-plugins", "icc", "ip", "no-new-privileges", "seccomp-profile", "selinux-enabled"]);
    }),
    Row("plan", "cgroup-parent default-runtime default-shm-size default-stop-timeout default-ulimits init", "n2: netd does not take the init of dockerd", |lab| {
        lab.set("n2 Facts defaults", ["cgroup-parent", "default-runtime", "default-shm-size", "default-stop-timeout", "default-ulimits", "init"]);
    }),
    Row("plan", "dns dns-opts dns-search log-driver log-opts", "n2: netd does not take the dns of dockerd", |lab| {
        lab.set("n2 Facts defaults", ["dns", "dns-opts", "dns-search", "log-driver", "log-opts"]);
    }),
    Row("move web", "chains", "rules of its own in PREROUTING", |lab| lab.push("n1 Facts chains", "PREROUTING")),
    Row("move web", "routes", "such as `unreachable 203.0.113.9`", |lab| lab.push("n1 Facts routing", "`unreachable 203.0.113.9`")),
    Row("plan", "mounts", "only dockerd waits for srv.mount", |lab| lab.push("n2 Facts awaited_mounts", "srv.mount")),
    Row("move db", "linked-volumes", "n1: dockerd's directory `volumes` is a link", |lab| lab.set("n1 Facts has_linked_volumes", true)),
    Row("plan", "hosts", "port of Docker's API*--ignore hosts", |lab| lab.push("n1 Facts servers", json!([2375, "tcp"]))),
    Row("plan", "disk", "needs up to 256 MiB, and has 1 MiB free", |lab| lab.set("n1 Facts free_bytes", 1 << 20)),
    Row("move db", "copy disk", "lacks room for the copies that would undo a move*volume rows (8 MiB) would be copied", |lab| {
        lab.set("n2 Facts volumes rows CopyBytes", 8 << 20);
        lab.set("n2 Facts separate_free_bytes", 1 << 20);
    }),
    Row("move db", "scripts", "n2: /etc/cron.d/dump looks for volumes", |lab| lab.push("n2 Scripts", "/etc/cron.d/dump")),
    Row("move db", "prunes", "n2: no container can hold the volumes*install catatonit", |lab| lab.push("n2 Missing", "/usr/bin/catatonit")),
    Row("move db", "used-volume", "container backup on n2 uses volume rows", |lab| lab.run("n2", "backup", json!([{"Name": "rows", "Destination": "/data"}]))),
    Row("move db", "room", "netd has no room for the reservations of db on n2*the swarm has no room*db on n2", |lab| {
        let most = json!({"MemoryBytes": 3_u64 << 30});
        lab.spec("db", "TaskTemplate Resources Reservations", most.clone());
        lab.set("netd /services store Spec TaskTemplate Resources Reservations", most.clone());
        lab.create("waiter");
        lab.spec("waiter", "TaskTemplate Resources Reservations", most);
        lab.task("waiter", "pending");
    }),
    Row("move db", "", "", |lab| lab.spec("db", "TaskTemplate Resources Reservations MemoryBytes", 3_u64 << 30)),
    Row("move db other", "split-volume", "separate volumes rows on n1, n2", |lab| {
        lab.create("other");
        lab.constrain("other", &["node.hostname==n1"]);
        lab.mount("other", "volume", "rows");
        lab.start("other", "n1");
    }),
    Row("move db shipper", "split-volume", "separate volumes rows on n1, n2", |lab| {
        lab.create("shipper");
        lab.mode("shipper", "Global");
        lab.mount("shipper", "volume", "rows");
        lab.start("shipper", "n1");
        lab.start("shipper", "n2");
    }),
    Row("move web", "network-conflict", "front overlaps 172.30.0.0/16", |lab| lab.set("swarm /networks front IPAM Config 0 Subnet", "172.30.7.0/24")),
    Row("plan", "network-conflict", "network front with other settings*network former has addresses of front", |lab| {
        lab.copy("netd /networks", "rear", "front");
        lab.copy("netd /networks", "rear", "former");
        lab.set("netd /networks former IPAM Config 0 Subnet", "10.77.0.0/25");
    }),
    Row("move web", "other-data", "config conf has other data", |lab| lab.push("netd /configs", json!({"Spec": {"Name": "conf", "Data": "b2xk"}}))),
    Row("move web", "other-data", "config conf has other data", |lab| {
        let copy = lab.get("swarm /configs conf");
        lab.push("netd /configs", copy);
        lab.set("swarm /configs conf Spec Templating Name", "golang");
    }),
    Row("move db", "unreadable-secret", "secret key cannot be read from the swarm's log", |lab| {
        lab.set("netd /secrets", json!([]));
        lab.push("swarm /secrets", json!({"ID": "key", "Spec": {"Name": "key"}}));
        lab.container("db", "Secrets", json!([{"SecretID": "key", "SecretName": "key"}]));
    }),
    Row("move db", "mixed-images", "web:1 is not the same image on n1, n2", |lab| {
        lab.stop("db");
        lab.set("n1 images 0 RootFS Layers", ["sha256:other"]);
    }),
];
