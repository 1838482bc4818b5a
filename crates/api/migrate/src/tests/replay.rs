//! Answers a command's requests from a recording, in memory, and ends the command at its first change.

use std::sync::Arc;

use api::Client;
use model::spec::TakeoverRecord;
use serde_json::{Value, json};
use tokio::io::{
    AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream,
};
use tokio::sync::Notify;

use super::recording::{Recording, is_called};
use crate::code::Code;
use crate::data::idle_copies;
use crate::engine::Answer;
use crate::error::{Result, obstacles, refuse};
use crate::finding::{Finding, Ignore};
use crate::journal::Journal;
use crate::objects::{items, text};
use crate::session::{Migration, Options};
use crate::switch::Side;

struct Replay {
    answers: Value,
    /// Woken by a request that would change a cluster. The journal and the hold do not count.
    change: Notify,
}

/// The findings for which a command refuses before its first change. Any other failure is an error.
pub(super) async fn run(
    recording: &Recording,
    command: &str,
    ignored: &[Ignore],
) -> std::result::Result<Vec<Finding>, String> {
    let replay = Arc::new(Replay {
        answers: recording.0.clone(),
        change: Notify::new(),
    });
    let server = Arc::clone(&replay);
    let client = Client::new("").through("replay", move || {
        let (near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(Arc::clone(&server).serve(far));
        Box::pin(async { Ok(near) })
    });
    let mut options = Options {
        ignore: ignored.to_vec(),
        ..Options::default()
    };
    let (mut words, mut stacks) = (command.split(' '), Vec::new());
    let verb = words.next().unwrap();
    for word in words {
        match word.split_once('=') {
            Some(("--ignore", name)) => options.ignore.push(name.parse().unwrap()),
            Some(("--stop-order", name)) => options.stop_order.push(name.to_owned()),
            _ => stacks.push(word.to_owned()),
        }
    }
    let migration = Migration::new(client, options, drop, drop);
    tokio::select! {
        ended = Box::pin(execute(&migration, verb, &stacks)) => obstacles(ended).map_err(|error| error.to_string()),
        () = replay.change.notified() => Ok(Vec::new()),
    }
}

async fn execute(migration: &Migration, verb: &str, stacks: &[String]) -> Result<()> {
    match verb {
        "plan" => refuse(migration.plan().await?.blockers()),
        // Notes have no codes in a plan, so the row states that of its text.
        "notes" => {
            let plan = migration.plan().await?;
            let of_services = plan
                .groups
                .iter()
                .flat_map(|group| &group.services)
                .flat_map(|service| &service.remarks.notes);
            let notes = plan
                .remarks
                .notes
                .iter()
                .chain(of_services)
                .filter(|note| note.contains(&stacks[1..].join(" ")));
            let code = Code::named(&stacks[0]).unwrap();
            refuse(
                notes
                    .map(|note| Finding::new(code, note))
                    .chain(plan.blockers())
                    .collect(),
            )
        }
        "prepare" => migration.prepare().await,
        "move" => migration.move_stacks(stacks).await,
        "back" => migration.back(stacks).await,
        "finish" => migration.finish().await,
        "forget" => migration.forget().await,
        #[cfg(target_os = "linux")]
        "restore" => {
            // The directory of a dockerd that is in a swarm, and stopped.
            let root = tempfile::tempdir().unwrap();
            std::fs::create_dir(root.path().join("swarm")).unwrap();
            std::fs::write(root.path().join("swarm/docker-state.json"), "{}").unwrap();
            let mut journal = Journal::read(&migration.netd).await?;
            (journal.roots, journal.sockets) = ([root.path().to_owned()].into(), [].into());
            crate::returned(&serde_json::to_string(&journal)?)
                .await
                .map(drop)
        }
        // The checks that follow the changes of a move or a return.
        "after-move" | "after-back" => {
            let (journal, survey) = migration.open().await?;
            let group = journal
                .groups
                .iter()
                .find(|group| group.name() == stacks[0])
                .unwrap();
            if verb == "after-back" {
                return refuse(idle_copies(group, &survey));
            }
            refuse(migration.lacking_tasks(Side::Netd, group).await?)?;
            refuse(migration.late_listeners(Side::Netd, &survey, group).await?)?;
            refuse(migration.idle_volumes(group).await?)
        }
        _ => panic!("no command {verb}"),
    }
}

impl Replay {
    async fn serve(self: Arc<Self>, stream: DuplexStream) -> std::io::Result<()> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).await?;
        let words = Vec::from_iter(head.split([' ', '?']));
        let body = serde_json::from_slice(&body).unwrap_or_default();
        let Some((status, answer)) = self.answer(words[0], words[1], &body) else {
            self.change.notify_one();
            return std::future::pending().await;
        };
        let answer = answer.to_string();
        let response = format!(
            "HTTP/1.1 {status} -\r\ncontent-length: {}\r\n\r\n{answer}",
            answer.len()
        );
        stream.write_all(response.as_bytes()).await
    }

    /// `None` for a change.
    fn answer(&self, method: &str, path: &str, body: &Value) -> Option<Answer> {
        let recorded = |key: &str, usual: Value| self.answers.get(key).cloned().unwrap_or(usual);
        let segments = Vec::from_iter(path.split('/').skip(1));
        let answer = match (method, &segments[..]) {
            ("POST", ["netd", "v1", "nodes", id, "migration"]) => {
                return self.step(id, &body["step"]);
            }
            ("POST", ["netd", "v1", "stacks", _, "hold"]) => recorded("hold", json!({"Held": "1"})),
            ("GET", ["netd", "v1", "takeover"]) => json!(TakeoverRecord {
                number: 1,
                journal: self.answers["journal"].to_string(),
                services: serde_json::from_value(self.answers["moved"].clone()).unwrap(),
                ..TakeoverRecord::default()
            }),
            ("POST", ["netd", "v1", "takeover"]) => json!(self.answers.get("rival").is_none()),
            ("GET", ["netd", "v1", rest @ ..]) => {
                return Some(look_up(
                    &self.answers["api"],
                    &format!("/{}", rest.join("/")),
                ));
            }
            ("POST", ["service-plan"]) => {
                return Some(
                    self.answers
                        .get("refusal")
                        .map_or((200, json!({})), |message| {
                            (400, json!({"message": message}))
                        }),
                );
            }
            ("GET", _) => return Some(look_up(&self.answers["netd"], path)),
            _ => return None,
        };
        Some((200, answer))
    }

    fn step(&self, id: &str, step: &Value) -> Option<Answer> {
        let node = items(&self.answers["api"]["/nodes"])
            .iter()
            .find(|node| node["ID"] == id)
            .unwrap();
        let node = &self.answers[text(&node["Name"])];
        let name = step
            .as_str()
            .or_else(|| Some(step.as_object()?.keys().next()?))
            .unwrap();
        let answer = match (name, node.get(name)) {
            ("Dockerd", _) if step[name]["method"] == "GET" => {
                json!(self.dockerd(node, text(&step[name]["path"])))
            }
            ("Missing", _) => items(&step[name])
                .iter()
                .filter(|path| items(&node[name]).contains(path))
                .cloned()
                .collect(),
            ("Declare", Some(message)) => return Some((500, json!({"message": message}))),
            (_, Some(answer)) => answer.clone(),
            ("Scripts" | "Prefixes" | "ProxiedPorts" | "CoveredMounts" | "Members", None) => {
                json!([])
            }
            ("Respell", None) => json!({}),
            ("Shortage", None) => Value::Null,
            ("Secrets", None) => json!({"data": {}, "logins": {}}),
            (_, None) => return None,
        };
        Some((200, answer))
    }

    fn dockerd(&self, node: &Value, path: &str) -> Answer {
        let path = path.split('?').next().unwrap();
        match Vec::from_iter(path.split('/').skip(1))[..] {
            ["images", "json"] => (200, node["images"].clone()),
            ["images", name, "json"] => {
                let mut images = items(&node["images"]).iter();
                answer_with(
                    images.find(|image| image["Id"] == name || image["RepoTags"][0] == name),
                    path,
                )
            }
            ["containers", "json"] => {
                let containers = items(&node["Facts"]["containers"]).iter();
                (
                    200,
                    containers
                        .filter(|container| container["State"] == "running")
                        .cloned()
                        .collect(),
                )
            }
            _ => look_up(&self.answers["swarm"], path),
        }
    }
}

/// A recorded answer, or an entry of a recorded list.
fn look_up(answers: &Value, path: &str) -> Answer {
    let entry = || {
        let (list, key) = path.rsplit_once('/')?;
        let mut entries = items(&answers[list]).iter();
        entries.find(|entry| entry["ID"] == key || entry["Id"] == key || is_called(entry, key))
    };
    answer_with(answers.get(path).or_else(entry), path)
}

fn answer_with(found: Option<&Value>, path: &str) -> Answer {
    let missing = || {
        (
            404,
            json!({"message": format!("the recording has no {path}")}),
        )
    };
    found.map_or_else(missing, |value| (200, value.clone()))
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_node_answers_a_step_with_its_obstacle() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    let dockerd = tokio::net::UnixListener::bind(&socket).unwrap();
    let mut recording = Recording::new();
    let containers = recording.get("n2 Facts containers");
    let replay = Arc::new(Replay {
        answers: json!({"netd": {"/containers/json": containers}}),
        change: Notify::new(),
    });
    tokio::spawn(async move {
        let (mut near, far) = tokio::io::duplex(1 << 16);
        tokio::spawn(replay.serve(far));
        tokio::io::copy_bidirectional(&mut dockerd.accept().await?.0, &mut near).await
    });
    let netd = Client::new(directory.path().join("netd.sock"));
    let request = json!({"socket": socket, "step": {"Take": {"from": "rows", "to": "rows"}}});
    // Any step may get this answer.
    recording.set(
        "n2 Shortage",
        crate::serve(&netd, netd.clone(), request).await.unwrap(),
    );
    let found = run(&recording, "back store", &[]).await.unwrap();
    assert_eq!(
        Vec::from_iter(found.iter().map(super::word)),
        ["used-volume"]
    );
    assert!(super::has_parts(
        &found[0].message,
        "node n2: container db.1.* of dockerd uses volume rows"
    ));
}
