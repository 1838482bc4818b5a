//! Messages of format 10, which 0.11.0 sends. They are never edited: nodes of both releases read each
//! other's messages.

use control::ca::KeyId;
use control::{Attachment, Difference, Kind, Node, NodeState, Object};
use formats::{Format, Unknown};
use model::Id;
use model::spec::{NodeSpec, Platform};

use super::*;
use crate::{GossipKeys, Message};

/// One message per line, in hexadecimal.
const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/session-10.txt");

fn hex<T: Message>(format: Format, message: &T) -> String {
    let bytes = message.encode(format, Unknown::Refuse).unwrap();
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn bytes(line: &str) -> Vec<u8> {
    let digits = line.as_bytes().chunks(2);
    let digits = digits.map(|it| std::str::from_utf8(it).unwrap());
    digits
        .map(|it| u8::from_str_radix(it, 16).unwrap())
        .collect()
}

fn read<T: Message>(format: Format, line: &str) -> T {
    T::decode(format, &bytes(line)).unwrap()
}

fn description() -> Description {
    Description {
        hostname: "n7".to_owned(),
        platform: Platform {
            os: "linux".to_owned(),
            architecture: "amd64".to_owned(),
        },
        nano_cpus: 2_000_000_000,
        memory_bytes: 4 << 30,
        generic: [("gpu".to_owned(), 1)].into(),
        labels: [("disk".to_owned(), "ssd".to_owned())].into(),
        version: "0.11.0".to_owned(),
    }
}

fn status() -> TaskStatus {
    TaskStatus {
        state: TaskState::Failed,
        since: Time(1000),
        running: Some(Time(900)),
        message: "failed".to_owned(),
        error: "task: non-zero exit (3)".to_owned(),
        exit: Some(3),
        pid: Some(77),
        directories: Vec::new(),
        unnamed_volumes: Vec::new(),
    }
}

/// The node itself, the first object of its assignment.
fn node() -> Object {
    let mut node = Node::new(Id::new(7), NodeSpec::default(), Time(1));
    node.description = description();
    node.status.state = NodeState::Ready;
    node.ingress = Some(Attachment {
        network: Id::new(40),
        addresses: vec![[10, 0, 0, 128].into()],
    });
    Object::Node(Arc::new(node))
}

#[test]
fn messages_of_the_release_before_are_read_and_written_as_they_were() {
    let format = Format::FLOOR;
    let from_node = [
        FromNode::Description(description()),
        FromNode::Heartbeat,
        FromNode::Status(Id::new(20), status()),
        FromNode::Manager {
            raft: 3,
            address: "192.0.2.7:2377".to_owned(),
        },
        FromNode::Leave,
    ];
    let difference = Difference {
        put: vec![node()],
        gone: vec![(Kind::Task, Id::new(20))],
    };
    let from_manager = [
        FromManager::Heartbeat,
        FromManager::Managers {
            leader: Some("192.0.2.1:2377".to_owned()),
            all: vec!["192.0.2.1:2377".to_owned()],
        },
        FromManager::Gossip {
            keys: GossipKeys("key\n".to_owned()),
            seeds: vec![[192, 0, 2, 1].into(), "2001:db8::1".parse().unwrap()],
            data_path_port: 4789,
        },
        FromManager::Ca {
            root: vec![1, 2],
            signer: KeyId(vec![3]),
        },
        FromManager::Assignment(Assignment::default()),
        FromManager::Difference(difference),
    ];
    let written = from_node
        .iter()
        .map(|it| hex(format, it))
        .chain(from_manager.iter().map(|it| hex(format, it)));
    let written: Vec<_> = written.collect();
    let recorded = std::fs::read_to_string(RECORDED).unwrap();
    let recorded: Vec<_> = recorded.lines().collect();
    assert_eq!(written, recorded);
    let (node, manager) = recorded.split_at(from_node.len());
    for (line, message) in node.iter().zip(from_node) {
        assert_eq!(read::<FromNode>(format, line), message);
    }
    for (line, message) in manager.iter().zip(from_manager) {
        assert_eq!(read::<FromManager>(format, line), message);
    }
}
