//! Operators' sequences on real nodes, with netctl and Docker's command line.
//!
//! `NETD_TEST_SEED` picks another sequence, and `NETD_TEST_LONG` a longer one.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;
use std::{env, fs, thread};

use anyhow::{Context as _, Result, ensure};
use integration::lab::Lab;
use integration::{can_make_labs, image, wait};
use serde_json::json;
use simulation::operators::{
    Answer, Client, Database, Kind, NodeStep, Operator, Prune, Rows, Site, Start, Step,
};

use super::cluster;
use crate::cluster::{alone, run_in};

/// Holds a lock for its database and slot, and one for itself. No `$` is for Compose.
const TASK: &str = r#"
    exec 8>>/gate/$LOCK.lock 9>>/gate/$TASK.runs; flock 9; flock -n 8 && second=false || second=true
    seen=$(cat /data/db/rows 2>/dev/null); echo $TASK >>/data/db/rows
    echo $TASK $SERVICE $SLOT $NODE $RELEASE $second $seen >>/gate/starts
    trap exit TERM; sleep 1d & wait"#;

/// `on NODE COMMAND…` runs either command line there.
const PRELUDE: &str = r#"
    set +x; exec 2>&1
    on() { (export NETCTL_SOCKET=$PWD/$1.sock DOCKER_HOST=unix://$PWD/$1.sock; shift; "$@"); }
    netctl() { timeout $LIMIT $netctl "$@"; }
    join() { on $1 netctl cluster join --token $(netctl cluster token worker -q) $NODE; }
    forget() { for id in $(netctl node ls --format '{{.ID}} {{.State}}' | sed -n 's/ down//p'); do netctl node rm --force $id; done; }
"#;

const POLL: Duration = Duration::from_millis(50);
const PATIENCE: Duration = Duration::from_secs(25);

#[test]
fn no_sequence_of_everyday_commands_loses_or_forks_data() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let seed = env::var("NETD_TEST_SEED").map_or(Ok(1), |it| it.parse())?;
    let rounds = if env::var_os("NETD_TEST_LONG").is_some() {
        25
    } else {
        4
    };
    let lab = cluster("sequences", 1)?;
    let flock = Path::new("/usr/bin/flock");
    image::write_with_volume("db:1", &lab.file("db.tar"), flock, "/data/db")?;
    fs::write(lab.file("gate/task.sh"), TASK)?;
    let load = "for node in n1 n2 n3; do netctl --socket $node.sock image load db.tar; done";
    run_in(&lab, load)?;
    run_in(&lab, super::ENABLE_BACKUPS)?;
    let mut operator = Operator::new(Nodes(lab), seed);
    (0..rounds).for_each(|_| operator.round());
    let (story, faults) = (operator.story.join("\n"), operator.faults.join("\n"));
    ensure!(faults.is_empty(), "{story}\n\nseed {seed}:\n{faults}");
    operator.site.0.down()
}

#[derive(Debug)]
struct Nodes(Lab);

impl Nodes {
    fn script(&self, script: &str) -> Answer {
        let limit = wait::scaled(2 * PATIENCE).as_secs();
        let script =
            format!("LIMIT={limit}; {PRELUDE} set +e; (set -e; {script}); echo \"status $?\"");
        let text = run_in(&self.0, &script).unwrap_or_else(|it| it.to_string());
        let rows = text.split_once("rows:").map(|(_, it)| words(it));
        let is_warning = |line: &str| line.contains("volume") && !line.contains("stack ");
        Answer {
            is_ok: text.ends_with("status 0\n"),
            has_warned: text.lines().any(is_warning),
            text,
            rows,
        }
    }

    /// The options and labels of a database's volume.
    fn device(&self, database: &Database) -> Option<(String, serde_json::Value)> {
        let directory = self.0.file("devices").join(database.stack());
        for node in self.0.nodes() {
            fs::create_dir_all(directory.join(node)).ok()?;
        }
        match database.kind {
            Kind::LocalDevice => Some((
                format!("{}/{{{{.Node.Hostname}}}}", directory.display()),
                json!({}),
            )),
            Kind::SharedDevice => Some((
                directory.display().to_string(),
                json!({"netd.scope": "shared"}),
            )),
            Kind::Named | Kind::PerSlot | Kind::Unnamed | Kind::Covered => None,
        }
    }

    fn deploy(&self, database: &Database, client: Client, prunes: bool) -> String {
        let mut mounts = vec![format!("{}:/gate", self.0.file("gate").display())];
        let mut file = json!({"version": "3.9"});
        if let Some(name) = database.volume("{{.Task.Slot}}") {
            mounts.push(format!("data:{}", target(database)));
            file["volumes"]["data"]["name"] = name.into();
        }
        if let Some((device, labels)) = self.device(database) {
            let volume = &mut file["volumes"]["data"];
            volume["driver_opts"] = json!({"type": "none", "o": "bind", "device": device});
            volume["labels"] = labels;
        }
        let policy = json!({"parallelism": 0, "monitor": "100ms"});
        file["services"][database.key()] = json!({
            "image": "db:1",
            "command": ["sh", "/gate/task.sh"],
            "environment": variables(database),
            "volumes": mounts,
            "deploy": {
                "replicas": database.replicas,
                "restart_policy": {"delay": "100ms"},
                "update_config": policy,
                "rollback_config": policy,
            },
        });
        let command = match client {
            Client::Netctl => "netctl stack deploy --detach",
            Client::Docker => "docker stack deploy --resolve-image never",
        };
        let prune = if prunes { "--prune" } else { "" };
        format!(
            "echo '{file}' >stack.yml; {command} {prune} -c stack.yml {}",
            database.stack()
        )
    }

    fn rival(&self, database: &Database, client: Client) -> String {
        let volume = database.volume("{{.Task.Slot}}").unwrap_or_default();
        let mut mount = format!("src={volume},dst={}", target(database));
        if let Some((device, labels)) = self.device(database) {
            let _ = write!(
                mount,
                ",volume-opt=type=none,volume-opt=o=bind,volume-opt=device={device}"
            );
            if labels != json!({}) {
                mount.push_str(",volume-label=netd.scope=shared");
            }
        }
        let variables = variables(database)
            .map(|it| format!("--env '{it}'"))
            .join(" ");
        let image = match client {
            Client::Netctl => "--image",
            Client::Docker => "--no-resolve-image",
        };
        format!(
            "{} service create --detach --name {} {variables} --mount '{mount}' \
             --mount type=bind,src=$PWD/gate,dst=/gate {image} db:1 sh /gate/task.sh",
            program(client),
            database.rival(),
        )
    }

    /// The name of the first slot's volume, also of one that netd has named.
    fn volume(&self, database: &Database) -> String {
        database.volume("1").unwrap_or_else(|| {
            let all = self.0.volumes().unwrap_or_default().into_iter();
            let mut own = all.filter(|it| it["Services"] == json!([database.service()]));
            let name = own.find_map(|it| it["Name"].as_str().map(str::to_owned));
            name.unwrap_or_else(|| "none".to_owned())
        })
    }
}

impl Site for Nodes {
    fn run(&mut self, database: &Database, step: Step) -> Answer {
        let (service, volume) = (database.service(), self.volume(database));
        self.script(&match step {
            Step::Deploy(client) => self.deploy(database, client, false),
            Step::Rename { client, prunes } => self.deploy(database, client, prunes),
            Step::Update(client) => {
                let update = format!("{} service update --detach --env-add RELEASE={}", program(client), database.release);
                // The manager may have changed the service since the client has read it.
                format!("{update} {service} || {update} {service}")
            }
            Step::Rollback => format!("netctl service rollback --detach {service}"),
            Step::Scale(replicas) => format!("netctl service scale --detach {service}={replicas}"),
            Step::Rival(client) => self.rival(database, client),
            Step::RemoveRival => format!("docker service rm {}", database.rival()),
            Step::Remove => format!("docker service rm {service}"),
            Step::RemoveVolume => format!(
                "removed=false; for node in n1 n2 n3; do on $node netctl volume rm {volume} && removed=true; done; $removed"
            ),
            Step::Move(node) => format!("netctl volume move {volume} n{}", node + 1),
            Step::Read(node) => format!(
                "on n{} docker run --rm -v {volume}:/v db:1 sh -c 'echo rows:; cat /v/rows /v/db/rows; true'",
                node + 1
            ),
            Step::Export(node) => format!(
                "on n{} netctl volume export {volume} -o out.tar; echo rows:; tar -xOf out.tar",
                node + 1
            ),
            Step::Import => format!("netctl volume export {volume} -o out.tar; netctl volume import {volume} -i out.tar"),
            Step::Restore => format!("netctl backup now {volume}; netctl backup restore {volume}"),
            Step::KillTask => {
                let (running, mut all) = (self.running(), self.starts());
                all.retain(|it| it.service == service && running.contains(&it.task));
                let kill = |it: &Start| format!("netctl exec {} kill 1 || true;", it.task);
                all.iter().map(kill).collect::<String>() + "true"
            }
        })
    }

    fn run_on(&mut self, node: usize, step: NodeStep) -> Answer {
        let node = format!("n{}", node + 1);
        let is_marked = |it: &serde_json::Value| {
            let [node, name] = ["Node", "Name"].map(|field| it[field].as_str().unwrap_or_default());
            let directory = self.0.volumes_directory(node).join(name);
            it["Owner"] != node || it["UsedBy"] == json!([]) || directory.join("copy.json").exists()
        };
        // A node that leaves within a second of a volume's creation needs `volume recover`.
        drop(wait::until(PATIENCE, "all are marked", || {
            self.0.volumes().is_ok_and(|it| it.iter().all(is_marked))
        }));
        let script = match step {
            NodeStep::Prune(form) => {
                let prune = match form {
                    Prune::All(client) => format!("{} volume prune --all --force", program(client)),
                    Prune::Anonymous => "docker volume prune --force".to_owned(),
                    Prune::Dangling => "sh -c 'docker volume ls -qf dangling=true | xargs -r docker volume rm'".to_owned(),
                };
                format!("for node in n1 n2 n3; do on $node {prune}; done")
            }
            NodeStep::Drain => format!("netctl node update --availability drain {node}"),
            NodeStep::Activate => format!("netctl node update --availability active {node}"),
            NodeStep::Rejoin => format!(
                "id=$(netctl node inspect {node} --format '{{{{.ID}}}}'); on {node} netctl cluster leave --force; join {node}
                 netctl node rm --force $id"
            ),
            NodeStep::Restore => "rm -f backup; netctl cluster backup backup
                for node in n1 n2 n3; do on $node netctl cluster leave --force; done
                netctl cluster restore backup; join n2; join n3; forget"
                .to_owned(),
            NodeStep::Restart => {
                let restarted = self.0.kill(&node).and_then(|()| self.0.start(&node));
                let restarted = restarted.and_then(|()| self.0.wait_managers(1));
                restarted.map_or_else(|it| format!("echo {:?}; false", it.to_string()), |()| "true".to_owned())
            }
        };
        self.script(&script)
    }

    fn wait(&mut self, attempt: u32) -> bool {
        thread::sleep(POLL);
        POLL * attempt < wait::scaled(PATIENCE)
    }

    fn starts(&self) -> Vec<Start> {
        let lines = fs::read_to_string(self.0.file("gate/starts")).unwrap_or_default();
        let complete = lines.split_inclusive('\n').filter(|it| it.ends_with('\n'));
        complete.filter_map(|it| start(it).ok()).collect()
    }

    fn running(&self) -> Rows {
        let runs = |start: &Start| {
            let file = fs::File::open(self.0.file(&format!("gate/{}.runs", start.task)));
            file.is_ok_and(|it| it.try_lock_shared().is_err())
        };
        self.starts()
            .into_iter()
            .filter(runs)
            .map(|it| it.task)
            .collect()
    }

    fn stored(&self) -> Rows {
        words(
            &self
                .script("find devices n? -name rows -type f -exec cat {} +")
                .text,
        )
    }
}

fn start(line: &str) -> Result<Start> {
    let fields: Vec<_> = line.split_whitespace().collect();
    let ([task, service, slot, node, release, is_second], seen) =
        fields.split_first_chunk().context("a short line")?;
    Ok(Start {
        task: (*task).to_owned(),
        service: (*service).to_owned(),
        slot: slot.parse()?,
        node: node.trim_start_matches('n').parse::<usize>()? - 1,
        release: release.parse()?,
        is_second: is_second.parse()?,
        seen: words(&seen.join(" ")),
    })
}

fn words(text: &str) -> Rows {
    text.split_whitespace().map(str::to_owned).collect()
}

fn variables(database: &Database) -> [String; 6] {
    [
        "TASK={{.Task.ID}}".to_owned(),
        "SERVICE={{.Service.Name}}".to_owned(),
        "SLOT={{.Task.Slot}}".to_owned(),
        "NODE={{.Node.Hostname}}".to_owned(),
        format!("RELEASE={}", database.release),
        format!(
            "LOCK={}",
            database
                .volume("{{.Task.Slot}}")
                .unwrap_or_else(|| database.service())
        ),
    ]
}

fn target(database: &Database) -> &'static str {
    if database.kind == Kind::Covered {
        "/data"
    } else {
        "/data/db"
    }
}

const fn program(client: Client) -> &'static str {
    match client {
        Client::Netctl => "netctl",
        Client::Docker => "docker",
    }
}
