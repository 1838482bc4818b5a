use std::time::UNIX_EPOCH;

use api::ContainerState;
use serde_json::json;

use super::*;

/// A node with running containers of 1 GB each, of which the first is `NODE-0`.
fn candidate(name: &str, labels: &[(&str, &str)], containers: usize) -> Candidate {
    let labels = labels.iter();
    let labels: Labels = labels
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    let node = json!({
        "ID": format!("id-{name}"), "Name": name, "Version": 1, "Spec": {"Labels": labels}, "Role": "worker", "State": "ready",
        "Message": "", "Since": "1970-01-01T00:00:00Z", "Address": "10.0.0.1", "ManagerStatus": "", "Platform": "linux/amd64",
        "NanoCPUs": 4_000_000_000_u64, "NanoCpus": 4_000_000_000_u64, "MemoryBytes": 4_u64 << 30, "EngineLabels": {"zone": "a"},
        "EngineVersion": "",
    });
    let container = |number| {
        let mut it = Container {
            id: format!("{number}{name}"),
            name: format!("{name}-{number}"),
            image: String::new(),
            image_digest: String::new(),
            command: Vec::new(),
            created: UNIX_EPOCH.into(),
            state: ContainerState::Running,
            health: String::new(),
            health_tests: api::HealthTests::default(),
            started: None,
            finished: None,
            exit: None,
            out_of_memory: false,
            error: String::new(),
            pid: None,
            restarts: 0,
            addresses: BTreeMap::new(),
            macs: BTreeMap::new(),
            ports: Vec::new(),
            log_path: String::new(),
            spec: api::ContainerSpec::default(),
        };
        it.spec.task.resources.limit_memory_bytes = 1 << 30;
        it
    };
    Candidate {
        node: serde_json::from_value(node).unwrap(),
        containers: (0..containers).map(container).collect(),
        images: Vec::new(),
    }
}

fn cluster() -> Vec<Candidate> {
    vec![
        candidate("n1", &[("storage", "disk")], 2),
        candidate("n2", &[("storage", "ssd")], 1),
        candidate("n3", &[("storage", "ssd")], 3),
    ]
}

/// The node that a container with these conditions gets.
fn place(environment: &[&str], strategy: Strategy) -> Result<String> {
    let needs = Needs::take(&mut json!({"Env": environment}))?;
    Ok(needs.choose(&cluster(), strategy)?.name)
}

#[test]
fn conditions_select_nodes() {
    for (environment, expected) in [
        (&[][..], "n2"),
        (&["constraint:storage==disk"], "n1"),
        (&["constraint:node.labels.storage!=ssd"], "n1"),
        (&["constraint:node==n3"], "n3"),
        (&["constraint:node==*3"], "n3"),
        (&["constraint:node==/[13]/", "constraint:storage==s*"], "n3"),
        (&["constraint:zone==a"], "n2"),
        (&["constraint:storage==~tape"], "n2"),
        (&["constraint:storage==~ssd", "constraint:node==n1"], "n1"),
        (&["affinity:container==n3-0"], "n3"),
        (
            &["affinity:container!=n2-0", "affinity:container!=~n1-0"],
            "n3",
        ),
    ] {
        let node = place(environment, Strategy::Spread).unwrap();
        assert_eq!(node, expected, "{environment:?}");
    }
    for environment in [
        "constraint:storage==tape",
        "constraint:storage",
        "constraint:==ssd",
        "constraint:node==/(/",
    ] {
        place(&[environment], Strategy::Spread).unwrap_err();
    }
}

#[test]
fn a_full_node_gets_no_further_container() {
    assert_eq!(place(&[], Strategy::Binpack).unwrap(), "n3");
    let choose = |memory: u64| {
        let needs = Needs::take(&mut json!({"HostConfig": {"Memory": memory}})).unwrap();
        needs.choose(&cluster(), Strategy::Binpack)
    };
    let bindings = json!({"80/tcp": [{"HostPort": "8080"}]});
    let needs = Needs::take(&mut json!({"HostConfig": {"PortBindings": bindings}})).unwrap();
    let mut all = cluster();
    all[1].containers[0].ports = vec![ContainerPort {
        last_port: None,
        address: None,
        port: Some(8080),
        target: 80,
        protocol: api::Protocol::Tcp,
    }];
    assert_eq!(needs.choose(&all, Strategy::Spread).unwrap().name, "n1");
    assert_eq!(choose(1 << 30).unwrap().name, "n3");
    assert_eq!(choose(2 << 30).unwrap().name, "n1");
    let error = choose(4 << 30).unwrap_err();
    assert_eq!(
        error.to_string(),
        "no resources available to schedule container"
    );
}

#[test]
fn conditions_become_labels_and_containers_stay_beside_those_they_use() {
    let mut body = json!({
        "Env": ["A=1", "constraint:storage==ssd"],
        "Labels": {CONSTRAINTS: r#"["zone==a"]"#},
        "HostConfig": {"VolumesFrom": ["n3-1:ro"]},
    });
    let needs = Needs::take(&mut body).unwrap();
    assert_eq!(body["Env"], json!(["A=1"]));
    let label = body["Labels"][CONSTRAINTS].as_str();
    assert_eq!(label, Some(r#"["zone==a","storage==ssd"]"#));
    let node = needs.choose(&cluster(), Strategy::Spread).unwrap();
    assert_eq!(node.name, "n3");
    let mut body = json!({"Labels": {CONSTRAINTS: "zone==a"}});
    Needs::take(&mut body).unwrap_err();
}

#[test]
fn containers_that_are_about_to_run_need_room() {
    let mut all = cluster();
    for container in all.iter_mut().flat_map(|it| &mut it.containers) {
        container.state = ContainerState::Created;
    }
    let chosen = Needs::default().choose(&all, Strategy::Spread).unwrap();
    assert_eq!(chosen.name, "n2");
}
