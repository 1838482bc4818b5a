use std::cell::Cell;
use std::mem::discriminant;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::*;
use crate::json::read;

/// What a service looks like after netd has kept it.
fn kept(spec: &Value) -> Value {
    let spec: ServiceSpec = read(spec.to_string().as_bytes()).unwrap();
    let wire = spec.wire(None).unwrap();
    serde_json::to_value(ServiceSpec::of(&wire, &Names::default())).unwrap()
}

/// A service with nearly all settings.
fn service() -> Value {
    json!({
        "Name": "web",
        "Labels": {"a": "1", "netd.algorithm": "mh"},
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "nginx:1", "Labels": {"b": "2"}, "Command": ["/run"], "Args": ["-g"], "Hostname": "h", "Env": ["A=1"],
                "Dir": "/srv", "User": "5:6", "Groups": ["7"], "Init": true, "StopSignal": "SIGQUIT", "TTY": true, "ReadOnly": true,
                "Privileges": {"Seccomp": {"Mode": "unconfined"}, "NoNewPrivileges": true},
                "Mounts": [
                    {"Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {"NoCopy": true, "Subpath": "a",
                     "DriverConfig": {"Name": "local", "Options": {"type": "nfs"}}}},
                    {"Type": "bind", "Source": "/srv", "Target": "/srv", "ReadOnly": true, "BindOptions": {"Propagation": "rslave", "ReadOnlyNonRecursive": true}},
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
    })
}

#[test]
fn a_service_is_shown_as_it_was_created() {
    assert_eq!(kept(&service()), service());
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
    // netctl has changed it.
    wire.task.placement.constraints = vec!["node.role==worker".to_owned()];
    let shown = json!(ServiceSpec::show(&wire, &Names::default()));
    assert_eq!(
        shown["TaskTemplate"]["Placement"]["Constraints"],
        json!(["node.role==worker"])
    );
}

#[test]
fn capabilities_are_shown_as_stated_until_they_change() {
    let shown = |stated: Value, (add, drop): (&str, &str)| {
        let container =
            json!({"Image": "a", "CapabilityAdd": stated[0], "CapabilityDrop": stated[1]});
        let spec = json!({"TaskTemplate": {"ContainerSpec": container}});
        let spec: ServiceSpec = read(spec.to_string().as_bytes()).unwrap();
        let mut wire = spec.wire(None).unwrap();
        let names = |all: &str| Some(all.split_whitespace().map(str::to_owned).collect());
        (wire.task.cap_add, wire.task.cap_drop) = (names(add), names(drop));
        json!(
            ServiceSpec::show(&wire, &Names::default())
                .task_template
                .container_spec
                .capability_add
        )
    };
    let stated = json!([["chown", "BPF"], []]);
    assert_eq!(shown(stated.clone(), ("BPF", "")), stated[0]);
    assert_eq!(shown(stated.clone(), ("", "")), json!([]));
    assert_eq!(shown(stated.clone(), ("BPF", "KILL")), json!(["CAP_BPF"]));
    assert_eq!(shown(stated, ("ALL", "")), json!(["ALL"]));
}

/// Any JSON, with the values that clients send among others.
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
        (-1..70_000).prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        words.prop_map(Value::from),
        ".{0,8}".prop_map(Value::from),
    ];
    leaf.prop_recursive(2, 8, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..3).prop_map(Value::from),
            vec((".{0,8}", inner), 0..3).prop_map(Value::from_iter),
        ]
    })
}

/// A container with many settings.
fn container() -> Value {
    json!({
        "Hostname": "h", "User": "5:6", "Tty": true, "Env": ["A=1"], "Cmd": ["sleep"], "Entrypoint": [""], "Image": "web",
        "Labels": {"a": "b"}, "Volumes": {"/cache": {}}, "ExposedPorts": {"80/tcp": {}}, "StopTimeout": 3,
        "Healthcheck": {"Test": ["CMD-SHELL", "true"], "Interval": 1_000_000_000_i64, "Retries": 2},
        "HostConfig": {
            "Binds": ["data:/data:ro", "/srv:/srv:rslave"], "NetworkMode": "app", "Memory": 1024, "CpuQuota": 50_000,
            "CpuPeriod": 100_000, "PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "8080"}]},
            "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 2}, "Tmpfs": {"/tmp": "size=1m,mode=700"},
            "SecurityOpt": ["no-new-privileges"], "ExtraHosts": ["db:10.0.0.9"], "PidsLimit": 9, "Dns": ["192.0.2.1"],
            "Ulimits": [{"Name": "nofile", "Hard": -1, "Soft": 10}], "ShmSize": 4096,
            "Mounts": [{"Type": "tmpfs", "Target": "/run", "TmpfsOptions": {"SizeBytes": 4096}}],
        },
        "NetworkingConfig": {"EndpointsConfig": {"app": {"Aliases": ["www"], "IPAMConfig": {"IPv4Address": "10.0.0.9"}}}},
    })
}

/// The JSON pointers of a value and of all values in it.
fn pointers(value: &Value, at: String, all: &mut Vec<String>) {
    for (name, inner) in value.as_object().into_iter().flatten() {
        pointers(inner, format!("{at}/{}", name.replace('/', "~1")), all);
    }
    for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
        pointers(inner, format!("{at}/{index}"), all);
    }
    all.push(at);
}

/// A valid request with a few values replaced, by one of the same type if a candidate has it.
fn mutated(valid: Value) -> impl Strategy<Value = String> {
    let mut places = Vec::new();
    pointers(&valid, String::new(), &mut places);
    let mutation = (proptest::sample::select(places), vec(any_json(), 1..8));
    vec(mutation, 1..3).prop_map(move |mutations| {
        let mut request = valid.clone();
        for (place, candidates) in mutations {
            if let Some(value) = request.pointer_mut(&place) {
                let mut alike = candidates.iter();
                let alike = alike.find(|it| discriminant(*it) == discriminant(value));
                *value = alike.unwrap_or(&candidates[0]).clone();
            }
        }
        request.to_string()
    })
}

fn config() -> ProptestConfig {
    let is_long = std::env::var_os("NETD_TEST_LONG").is_some();
    ProptestConfig {
        failure_persistence: None,
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(if is_long {
            500_000
        } else {
            tier::quick_or_full(100, 500)
        })
    }
}

#[test]
fn whatever_clients_send_is_read_or_refused() {
    let current: ServiceSpec = read(service().to_string().as_bytes()).unwrap();
    let current = current.wire(None).unwrap();
    let (services, containers) = (Cell::new(0), Cell::new(0));
    let filters = json!({"name": {"web": true}, "label": ["a=b"]});
    let requests = (mutated(service()), mutated(container()), mutated(filters));
    let run = TestRunner::new(config()).run(&requests, |(service, container, filters)| {
        if let Ok(spec) = read::<ServiceSpec>(service.as_bytes())
            && let Ok(wire) = spec.wire(None)
        {
            services.set(services.get() + 1);
            drop(spec.apply_to(&current, None));
            // A client that sends back what it has read changes nothing.
            let shown = ServiceSpec::show(&wire, &Names::default());
            prop_assert_eq!(json!(shown.apply_to(&wire, None).unwrap()), json!(wire));
        }
        let container = read::<crate::container::Create>(container.as_bytes());
        let is_accepted = container.is_ok_and(|it| it.wire(None).is_ok());
        containers.set(containers.get() + u32::from(is_accepted));
        drop(crate::query::Parameters::of(&[("filters", &filters)]).filters(&["label", "name"]));
        Ok(())
    });
    run.unwrap();
    // Both outcomes are common, so the checks behind the first one are reached.
    let cases = config().cases;
    for accepted in [services.get(), containers.get()] {
        assert!(
            (cases / 10..cases * 9 / 10).contains(&accepted),
            "{accepted}"
        );
    }
}
