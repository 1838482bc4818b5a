//! Specs of services between clients and managers: each is read back as it was sent, and an update changes only what its client changed.

use anyhow::{Result, ensure};
use integration::can_make_labs;
use integration::lab::Lab;
use serde_json::{Value, json};

use crate::docker::{nodes, run};
use crate::dockerd::ask;

/// Settings by their JSON pointers, each with the forms that clients send.
fn settings() -> Value {
    let second = 1_000_000_000_u64;
    json!({
        "/Labels": [{"a": "1"}, {"netd.algorithm": "mh"}],
        "/UpdateConfig": [{"Parallelism": 0, "Order": "start-first", "MaxFailureRatio": 0.4}, {"Parallelism": 1, "Delay": 1500}],
        "/RollbackConfig": [{"Parallelism": 2, "FailureAction": "continue", "Monitor": 5 * second}],
        "/EndpointSpec/Ports": [[{"Name": "web", "Protocol": "udp", "TargetPort": 53, "PublishMode": "host"}]],
        "/TaskTemplate/RestartPolicy": [{"Condition": "any"}, {"Condition": "on-failure", "Delay": 0, "Window": second, "MaxAttempts": 3}],
        "/TaskTemplate/LogDriver": [{"Options": {"max-size": "10MiB"}}, {"Name": "gelf", "Options": {"gelf-address": "udp://127.0.0.1:1"}}],
        "/TaskTemplate/Placement/Constraints": [["node.role == manager", "node.labels.a!=B"]],
        "/TaskTemplate/Placement/Preferences": [[{"Spread": {"SpreadDescriptor": "node.labels.a"}}]],
        "/TaskTemplate/Resources": [
            {"Limits": {"MemoryBytes": 1 << 24, "Pids": 9}, "SwapBytes": -1, "MemorySwappiness": 5},
            {"Reservations": {"NanoCPUs": 5_000_000, "GenericResources": [{"DiscreteResourceSpec": {"Kind": "ssd", "Value": 2}}]}},
        ],
        "/TaskTemplate/ContainerSpec/Command": [["sh", "-c"]],
        "/TaskTemplate/ContainerSpec/Env": [["B=1", "A", "B=2"]],
        "/TaskTemplate/ContainerSpec/Init": [true, false],
        "/TaskTemplate/ContainerSpec/StopSignal": ["SIGRTMIN+3", "quit"],
        "/TaskTemplate/ContainerSpec/StopGracePeriod": [10 * second, 1500],
        "/TaskTemplate/ContainerSpec/Hosts": [["host-gateway node", "10.0.0.9 db db.example.org"]],
        "/TaskTemplate/ContainerSpec/CapabilityAdd": [["CAP_NET_RAW", "CAP_BPF"], ["ALL"], ["sys_time"]],
        "/TaskTemplate/ContainerSpec/CapabilityDrop": [["ALL"], ["CAP_MKNOD", "CAP_CHOWN"]],
        "/TaskTemplate/ContainerSpec/Ulimits": [[{"Name": "nproc", "Soft": 1, "Hard": 2}, {"Name": "core", "Soft": -1, "Hard": -1}]],
        "/TaskTemplate/ContainerSpec/Healthcheck": [{"Test": ["CMD", "/bin/sh", "-c", "true"]}, {"Test": ["NONE"]}, {"Interval": second}, {}],
        "/TaskTemplate/ContainerSpec/Privileges": [
            {"Seccomp": {"Mode": "default"}, "AppArmor": {"Mode": "default"}},
            {"Seccomp": {"Mode": "custom", "Profile": "eyJkZWZhdWx0QWN0aW9uIjoiU0NNUF9BQ1RfQUxMT1cifQ=="}, "NoNewPrivileges": true},
            {"SELinuxContext": {"Level": "s0"}, "CredentialSpec": {"File": "a"}},
        ],
        "/TaskTemplate/ContainerSpec/Mounts": [
            [{"Type": "bind", "Source": "/a", "Target": "/a", "Consistency": "cached", "BindOptions": {"CreateMountpoint": true}}],
            [{"Type": "tmpfs", "Target": "/a"}, {"Type": "tmpfs", "Target": "/b", "TmpfsOptions": {"Mode": 1023, "Options": [["exec"]]}}],
            [{"Type": "volume", "Target": "/a", "VolumeOptions": {"Labels": {"a": "b"}, "DriverConfig": {"Name": "local"}}}],
        ],
    })
}

/// Options of netctl, some of which Docker's form cannot express.
const OPTIONS: [&str; 10] = [
    "--algorithm lc",
    "--affinity 5s",
    "--publish target=80,from=192.0.2.0/24",
    "--privileged",
    "--shm-size 1m",
    "--device /dev/null",
    "--cap-drop ALL",
    "--health-cmd true",
    "--cpuset-cpus 0",
    "--security-opt apparmor=own",
];

/// A value without the fields that say nothing.
fn stated(value: &Value) -> Value {
    match value {
        Value::Object(all) => {
            let is_void = |it: &Value| {
                [json!(null), json!({}), json!(""), json!(false)].contains(it)
                    || it.as_f64() == Some(0.0)
            };
            let all = all.iter().map(|(name, it)| (name.clone(), stated(it)));
            all.filter(|(_, it)| !is_void(it)).collect()
        }
        Value::Array(all) => all.iter().map(stated).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value.clone(),
    }
}

fn set(value: &mut Value, pointer: &str, new: Value) {
    *pointer
        .split('/')
        .skip(1)
        .fold(value, |it, name| &mut it[name]) = new;
}

fn call(lab: &Lab, request: &str) -> Result<Value> {
    let (status, answer) = ask(&lab.socket("n1"), request)?;
    ensure!(status < 300, "{answer}: {request}");
    Ok(answer)
}

/// Changes one setting as Docker's clients do: all others are sent back as they were read.
fn update(lab: &Lab, name: &str, (pointer, value): (&str, Value)) -> Result<()> {
    let mut service = call(lab, &format!("GET /services/{name}"))?;
    set(&mut service["Spec"], pointer, value);
    let (version, spec) = (&service["Version"]["Index"], &service["Spec"]);
    call(
        lab,
        &format!("POST /services/{name}/update?version={version} {spec}"),
    )
    .map(drop)
}

fn own_spec(lab: &Lab, name: &str) -> Result<Value> {
    let text = lab.netctl(
        "n1",
        &["service", "inspect", name, "--format", "{{json .Spec}}"],
    )?;
    let mut spec: Value = serde_json::from_str(&text)?;
    spec["Docker"].take();
    Ok(spec)
}

#[test]
fn services_read_back_as_sent_and_updates_change_nothing_else() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("fields", 1)?;
    let node = lab.underlay().node(0)[0];
    run(
        &lab,
        &format!("docker swarm init --advertise-addr {node} && docker load -i web.tar"),
    )?;
    let mut random = fastrand::Rng::with_seed(34);
    let settings = settings();
    let settings: Vec<_> = settings.as_object().into_iter().flatten().collect();
    let pick = |random: &mut fastrand::Rng, forms: &Value| {
        forms[random.usize(..forms.as_array().map_or(0, Vec::len))].clone()
    };
    for number in 0..24 {
        let name = format!("docker-{number}");
        let mut spec = json!({
            "Name": name, "Mode": {"Replicated": {"Replicas": 0}}, "EndpointSpec": {"Mode": "vip"},
            "TaskTemplate": {"Runtime": "container", "ContainerSpec": {"Image": "web:1", "Isolation": "default"}},
        });
        for (pointer, forms) in &settings {
            if random.bool() {
                set(&mut spec, pointer, pick(&mut random, forms));
            }
        }
        let check = |spec: &Value, step: &str| -> Result<()> {
            let shown = call(&lab, &format!("GET /services/{name}"))?["Spec"].take();
            ensure!(
                stated(&shown) == stated(spec),
                "after {step}\nsent  {spec}\nshown {shown}"
            );
            Ok(())
        };
        call(&lab, &format!("POST /services/create {spec}"))?;
        check(&spec, "create")?;
        let (pointer, forms) = settings[random.usize(..settings.len())];
        let value = pick(&mut random, forms);
        update(&lab, &name, (pointer, value.clone()))?;
        set(&mut spec, pointer, value);
        check(&spec, pointer)?;
        lab.netctl(
            "n1",
            &[
                "service",
                "update",
                "--detach",
                "--restart-max-attempts",
                "7",
                "--label-add",
                "b=2",
                &name,
            ],
        )?;
        let restart =
            call(&lab, &format!("GET /services/{name}"))?["Spec"]["TaskTemplate"]["RestartPolicy"]
                .take();
        ensure!(restart["MaxAttempts"] == 7, "{restart}");
        set(&mut spec, "/TaskTemplate/RestartPolicy", restart);
        set(&mut spec, "/Labels/b", json!("2"));
        check(&spec, "netctl")?;
    }
    for number in 0..10 {
        let name = format!("netctl-{number}");
        let options = OPTIONS
            .iter()
            .filter(|_| random.bool())
            .flat_map(|it| it.split(' '));
        let create = [
            "service",
            "create",
            "--detach",
            "--replicas",
            "0",
            "--name",
            &name,
        ];
        lab.netctl(
            "n1",
            &create
                .into_iter()
                .chain(options)
                .chain(["--image", "web:1"])
                .collect::<Vec<_>>(),
        )?;
        let mut expected = own_spec(&lab, &name)?;
        update(
            &lab,
            &name,
            ("/TaskTemplate/ContainerSpec/Env", json!(["A=1"])),
        )?;
        set(&mut expected, "/Task/Environment", json!(["A=1"]));
        let found = own_spec(&lab, &name)?;
        ensure!(found == expected, "expected {expected}\nfound    {found}");
    }
    lab.down()
}
