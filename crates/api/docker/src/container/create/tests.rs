use serde_json::json;

use super::*;
use crate::json::read;

#[test]
fn settings_are_those_of_docker_run() {
    let wanted = json!({
        "Hostname": "h", "Tty": true, "OpenStdin": true, "Env": ["A=1"], "Cmd": "sleep", "Image": "web", "Labels": {"a": "b"},
        "Volumes": {"/cache": {}, "/data": {}}, "Entrypoint": null, "StopTimeout": 3,
        "HostConfig": {
            "Binds": ["data:/data:ro", "/srv:/srv:rslave"], "NetworkMode": "app", "Memory": 1024, "CpuQuota": 50_000,
            "PortBindings": {"80/tcp": [{"HostIp": "127.0.0.1", "HostPort": "8080"}], "53/udp": [{"HostIp": "", "HostPort": ""}]},
            "RestartPolicy": {"Name": "on-failure", "MaximumRetryCount": 2}, "Tmpfs": {"/tmp": "size=1m,mode=700"},
            "SecurityOpt": ["no-new-privileges"], "ExtraHosts": ["db:10.0.0.9"], "PidsLimit": null, "Init": null,
        },
        "NetworkingConfig": {"EndpointsConfig": {"app": {"Aliases": ["www"], "MacAddress": ""}, "back": null}},
    });
    let wanted: Create = read(wanted.to_string().as_bytes()).unwrap();
    let spec = wanted.wire(Some("box".to_owned())).unwrap();
    let container = spec.task.container.unwrap();
    assert_eq!(spec.task.command, ["sleep"]);
    assert_eq!(
        (spec.restart, spec.max_restarts),
        (RestartPolicy::OnFailure, 2)
    );
    assert_eq!(spec.task.resources.limit_nano_cpus, 500_000_000);
    let targets: Vec<_> = container
        .mounts
        .iter()
        .map(|it| it.target.as_str())
        .collect();
    assert_eq!(targets, ["/data", "/srv", "/tmp", "/cache"]);
    assert!(container.mounts[0].read_only && container.no_new_privileges && container.tty);
    let networks: Vec<_> = spec
        .task
        .networks
        .iter()
        .map(|it| (it.network.as_str(), it.aliases.len()))
        .collect();
    assert_eq!(networks, [("app", 1), ("back", 0)]);
    let ports: Vec<_> = spec.ports.iter().map(|it| (it.port, it.target)).collect();
    assert_eq!(ports, [(None, 53), (Some(8080), 80)]);
}

#[test]
fn what_netd_cannot_do_is_refused() {
    for host in [
        json!({"DeviceRequests": [{"Driver": "other", "Count": -1}]}),
        json!({"PidMode": "other"}),
        json!({"UTSMode": "container:a"}),
        json!({"SecurityOpt": ["other"]}),
        json!({"Binds": ["a:b:c:d"]}),
        json!({"PortBindings": {"80/sctp": [{}]}}),
        json!({"Tmpfs": {"/tmp": "size=much"}}),
    ] {
        let wanted: Create = read(json!({"HostConfig": host}).to_string().as_bytes()).unwrap();
        assert!(wanted.wire(None).is_err(), "{host}");
    }
}

#[test]
fn restrictions_reach_the_container() {
    let wanted = json!({
        "NetworkDisabled": true, "Domainname": "example.org",
        "HostConfig": {
            "NetworkMode": "app", "CpusetCpus": "0", "PidMode": "container:db", "UTSMode": "host", "CgroupnsMode": "private",
            "DeviceCgroupRules": ["c 1:3 r"], "MaskedPaths": ["/a"], "ReadonlyPaths": [], "Binds": ["/srv:/srv", "data:/data"],
            "DeviceRequests": [{"Count": -1, "Capabilities": [["gpu"]]}], "ExtraHosts": ["node:host-gateway"],
        },
        "NetworkingConfig": {"EndpointsConfig": {"app": {}}},
    });
    let wanted: Create = read(wanted.to_string().as_bytes()).unwrap();
    let spec = json!(wanted.wire(None).unwrap());
    for (pointer, expected) in [
        (
            "/Task/Networks",
            json!([{"Network": "none", "Aliases": []}]),
        ),
        ("/PidContainer", json!("db")),
        ("/Task/Container/Cgroup/CpusetCpus", json!("0")),
        ("/Task/Container/DomainName", json!("example.org")),
        ("/Task/Container/HostUts", json!(true)),
        ("/Task/Container/HostCgroups", json!(false)),
        ("/Task/Container/DeviceRules", json!(["c 1:3 r"])),
        ("/Task/Container/MaskedPaths", json!(["/a"])),
        ("/Task/Container/ReadOnlyPaths", json!([])),
        ("/Task/Container/CdiDevices", json!(["nvidia.com/gpu=all"])),
        ("/Task/Container/GatewayHosts", json!(["node"])),
        ("/MakeDirectories", json!(["/srv"])),
    ] {
        assert_eq!(spec.pointer(pointer), Some(&expected), "{pointer}");
    }
}

#[test]
fn a_container_may_have_an_address_of_its_choice() {
    let wanted = |address: &str| {
        let endpoint = json!({"IPAMConfig": {"IPv4Address": address}});
        let wanted = json!({"NetworkingConfig": {"EndpointsConfig": {"app": endpoint, "back": {"IPAMConfig": null}}}});
        read::<Create>(wanted.to_string().as_bytes())
    };
    let spec = wanted("172.28.1.9").unwrap().wire(None).unwrap();
    let expected =
        std::collections::BTreeMap::from([("app".to_owned(), "172.28.1.9".parse().unwrap())]);
    assert_eq!(spec.addresses, expected);
    assert!(wanted("much").is_err());
}
