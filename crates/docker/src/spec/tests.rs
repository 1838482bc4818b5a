use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::json::read;

/// What a service looks like after netd has kept it.
fn kept(spec: &Value) -> Value {
    let spec: ServiceSpec = read(spec.to_string().as_bytes()).unwrap();
    let wire = spec.wire(None).unwrap();
    serde_json::to_value(ServiceSpec::of(&wire, &Names::default())).unwrap()
}

#[test]
fn a_service_is_shown_as_it_was_created() {
    let spec = json!({
        "Name": "web",
        "Labels": {"a": "1", "netd.algorithm": "mh"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "nginx:1", "Labels": {"b": "2"}, "Command": ["/run"], "Args": ["-g"], "Hostname": "h", "Env": ["A=1"],
                "Dir": "/srv", "User": "5:6", "Groups": ["7"], "Init": true, "StopSignal": "SIGQUIT", "TTY": true, "ReadOnly": true,
                "Privileges": {"Seccomp": {"Mode": "unconfined"}, "NoNewPrivileges": true},
                "Mounts": [
                    {"Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {"NoCopy": true,
                     "DriverConfig": {"Name": "local", "Options": {"type": "nfs"}}}},
                    {"Type": "bind", "Source": "/srv", "Target": "/srv", "ReadOnly": true, "BindOptions": {"Propagation": "rslave"}},
                    {"Type": "tmpfs", "Target": "/tmp", "TmpfsOptions": {"SizeBytes": 4096, "Mode": 448}},
                ],
                "StopGracePeriod": 5_000_000_000_i64,
                "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 1_000_000_000_i64, "Retries": 2},
                "Hosts": ["10.0.0.9 db"],
                "DNSConfig": {"Nameservers": ["192.0.2.1"], "Search": ["example.com"], "Options": ["ndots:1"]},
                "Secrets": [{"File": {"Name": "key", "UID": "1", "GID": "2", "Mode": 256}, "SecretID": "", "SecretName": "key"}],
                "Isolation": "default", "Sysctls": {"net.core.somaxconn": "99"}, "CapabilityAdd": ["CAP_NET_ADMIN"],
                "Ulimits": [{"Name": "nofile", "Hard": -1, "Soft": 10}], "OomScoreAdj": 5,
            },
            "Resources": {"Limits": {"NanoCPUs": 500_000_000, "Pids": 9},
                "Reservations": {"MemoryBytes": 1024, "GenericResources": [{"DiscreteResourceSpec": {"Kind": "gpu", "Value": 1}}]}},
            "RestartPolicy": {"Condition": "on-failure", "Delay": 1_000_000_000_i64, "MaxAttempts": 3},
            "Placement": {"Constraints": ["node.role==manager"], "Preferences": [{"Spread": {"SpreadDescriptor": "node.labels.a"}}],
                "MaxReplicas": 2, "Platforms": [{"Architecture": "amd64", "OS": "linux"}]},
            "Networks": [{"Target": "app", "Aliases": ["www"]}],
            "LogDriver": {"Name": "json-file", "Options": {"max-size": "1m"}},
            "ForceUpdate": 1, "Runtime": "container",
        },
        "Mode": {"Replicated": {"Replicas": 3}},
        "UpdateConfig": {"Parallelism": 2, "Delay": 1_000_000_000_i64, "FailureAction": "rollback", "Monitor": 2_000_000_000_i64,
            "MaxFailureRatio": 0.4, "Order": "start-first"},
        "RollbackConfig": {"Parallelism": 1, "FailureAction": "pause", "MaxFailureRatio": 0.0, "Order": "stop-first"},
        "EndpointSpec": {"Mode": "vip", "Ports": [{"Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "host"}]},
    });
    assert_eq!(kept(&spec), spec);
}

#[test]
fn modes_of_services_read_back() {
    let modes = [
        json!({"Replicated": {"Replicas": 0}}),
        json!({"Global": {}}),
        json!({"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 5}}),
        json!({"GlobalJob": {}}),
    ];
    for mode in modes {
        let spec = json!({"TaskTemplate": {"ContainerSpec": {"Image": "a"}}, "Mode": mode});
        assert_eq!(kept(&spec)["Mode"], mode);
    }
}

#[test]
fn what_netd_cannot_do_is_refused() {
    let refusal = |spec: Value| {
        let spec: ServiceSpec = read(spec.to_string().as_bytes()).unwrap();
        spec.wire(None).unwrap_err().to_string()
    };
    let container = json!({"Image": "a"});
    let plugin = json!({"TaskTemplate": {"ContainerSpec": container, "Runtime": "plugin"}});
    assert!(refusal(plugin).contains("no runtime plugin"));
    assert!(refusal(json!({})).contains("image reference must be provided"));
    let port = json!({"TaskTemplate": {"ContainerSpec": container},
        "EndpointSpec": {"Ports": [{"Protocol": "sctp", "TargetPort": 1}]}});
    assert!(refusal(port).contains("not of sctp"));
}

#[test]
fn clients_get_back_what_they_have_sent() {
    let sent = json!({
        "Name": "web",
        "TaskTemplate": {
            "ContainerSpec": {"Image": "web", "Healthcheck": {"Test": ["CMD", "true"], "Interval": 30_000_000_000_i64}},
            "Placement": {"Constraints": ["node.role == manager"]},
        },
        "Mode": {"Replicated": {"Replicas": 2}},
        "UpdateConfig": {"Parallelism": 1, "Order": "stop-first"},
    });
    let spec: ServiceSpec = read(sent.to_string().as_bytes()).unwrap();
    let mut wire = spec.wire(None).unwrap();
    // As managers keep it.
    wire.task.placement.constraints = vec!["node.role==manager".to_owned()];
    wire.task.health.as_mut().unwrap().timeout_ms = Some(30_000);
    let shown = json!(ServiceSpec::show(&wire, &Names::default()));
    assert_eq!(
        shown["TaskTemplate"]["Placement"],
        sent["TaskTemplate"]["Placement"]
    );
    let health = &shown["TaskTemplate"]["ContainerSpec"]["Healthcheck"];
    assert_eq!(
        *health,
        sent["TaskTemplate"]["ContainerSpec"]["Healthcheck"]
    );
    assert_eq!(
        (
            &shown["RollbackConfig"],
            &shown["UpdateConfig"]["Parallelism"]
        ),
        (&json!(null), &json!(1))
    );
    // Somebody else has changed it.
    wire.docker = None;
    let shown = json!(ServiceSpec::show(&wire, &Names::default()));
    assert_eq!(
        shown["TaskTemplate"]["Placement"]["Constraints"],
        json!(["node.role==manager"])
    );
}

/// Any JSON, with the names and values that clients send among others.
fn any_json() -> impl Strategy<Value = Value> {
    let words = proptest::sample::select(vec![
        "",
        "0",
        "-1",
        "host",
        "container:a",
        "a:/b:ro",
        "/a:/b",
        "80/tcp",
        "8000-8010",
        "10.0.0.9",
        "size=1m",
        "CMD-SHELL",
        "volume",
        "overlay",
    ]);
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        words.prop_map(Value::from),
        ".{0,8}".prop_map(Value::from),
    ];
    let keys = proptest::sample::select(vec![
        "HostConfig",
        "Binds",
        "PortBindings",
        "80/tcp",
        "HostPort",
        "Cmd",
        "Env",
        "Mounts",
        "Type",
        "Source",
        "Target",
        "TmpfsOptions",
        "TaskTemplate",
        "ContainerSpec",
        "Image",
        "Healthcheck",
        "Test",
        "Interval",
        "Placement",
        "Constraints",
        "Mode",
        "Replicated",
        "Replicas",
        "EndpointSpec",
        "Ports",
        "PublishedPort",
        "TargetPort",
        "Resources",
        "Limits",
        "NanoCPUs",
        "UpdateConfig",
        "Order",
        "NetworkingConfig",
        "EndpointsConfig",
        "IPAMConfig",
        "Ulimits",
        "RestartPolicy",
        "Name",
        "Secrets",
        "File",
        "Mode",
        "Tmpfs",
    ]);
    leaf.prop_recursive(5, 60, 6, move |inner| {
        prop_oneof![
            proptest::collection::vec(inner.clone(), 0..6).prop_map(Value::from),
            proptest::collection::vec((keys.clone(), inner), 0..6).prop_map(|all| {
                Value::Object(
                    all.into_iter()
                        .map(|(key, value)| (key.to_owned(), value))
                        .collect(),
                )
            }),
        ]
    })
}

fn config() -> ProptestConfig {
    let is_long = std::env::var_os("NETD_TEST_LONG").is_some();
    ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(if is_long { 500_000 } else { 500 })
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn whatever_clients_send_is_read_or_refused(sent in any_json(), filters in any_json()) {
        let text = sent.to_string();
        if let Ok(spec) = read::<ServiceSpec>(text.as_bytes()) && let Ok(wire) = spec.wire(None) {
            ServiceSpec::show(&wire, &Names::default());
        }
        if let Ok(container) = read::<crate::container::Create>(text.as_bytes()) {
            // A container that cannot be has an error.
            drop(container.wire(None));
        }
        let filters = filters.to_string();
        drop(crate::query::Parameters::of(&[("filters", &filters)]).filters(&["name"]));
    }
}
