//! The meaning of projects on a cluster.

use std::ffi::OsString;
use std::io;
use std::path::Path;

use api::STACK_LABEL;
use api::cluster::{Mode, MountKind, RestartCondition, ServiceSpec};

use super::{Memory, deploy, files, project, service};
use crate::{Condition, Deployment, Files, Metadata};

fn spec(keys: &str) -> ServiceSpec {
    deploy(&service(keys)).unwrap().spec.services.remove(0)
}

fn warnings(deployment: &Deployment) -> String {
    deployment
        .warnings
        .iter()
        .map(|it| format!("{it}\n"))
        .collect()
}

#[test]
fn a_suggested_policy_finds_services_and_networks_by_their_names() {
    let text = "services: {php8.2: {image: x, networks: [a, b, c]}}
networks: {c: {}, a: {name: backend, driver_opts: {netd.allow.from: api}}, b: {name: shop_other}}
#> compose.override.yml
services: {php8-2: {deploy: {labels: {netd.allow.to: none}}}}
networks:
  list-of-backend: {name: backend, driver_opts: {netd.allow.from: 'api:80, mon'}}
  other: {driver_opts: {netd.allow.from: web}}
  list-of-last: {name: shop_c, driver_opts: {netd.allow.from: web}}
---
networks: {c: {driver_opts: {netd.allow.from: none}}}
";
    let deployment = deploy(text).unwrap();
    let wider = "earlier netd.allow.from of network a, and allows what that lacks: mon\n";
    assert!(warnings(&deployment).contains(wider));
    assert_eq!(warnings(&deployment).matches("earlier").count(), 1);
    let stack = deployment.spec;
    assert_eq!(stack.services[0].labels[api::ALLOW_TO], "none");
    let lists = stack
        .networks
        .iter()
        .map(|it| &it.driver_options[api::ALLOW_FROM]);
    assert_eq!(Vec::from_iter(lists), ["api:80, mon", "none", "web"]);
}

#[test]
fn names_and_labels_are_those_of_docker_stack() {
    let text = service(
        "volumes: [data:/d], secrets: [s], configs: [c], container_name: own, labels: [a=b]",
    ) + "volumes: {data: }\nsecrets: {s: {environment: HOME}}\nconfigs: {c: {content: $$a}}\n";
    let stack = deploy(&text).unwrap().spec;
    let (service, task) = (&stack.services[0], &stack.services[0].task);
    let mount = &task.container.as_ref().unwrap().mounts[0];
    assert_eq!(
        (&*service.name, &*service.labels["com.docker.stack.image"]),
        ("shop_a", "x")
    );
    assert_eq!(
        (&*stack.networks[0].name, &*task.networks[0].network),
        ("shop_default", "shop_default")
    );
    assert_eq!(task.networks[0].aliases, ["a", "own"]);
    assert_eq!(mount.source.as_deref(), Some("shop_data"));
    let (secret, config) = (&stack.secrets[0], &stack.configs[0]);
    assert_eq!(
        (&*secret.name, &*secret.data.0),
        ("shop_s", &b"/users/me"[..])
    );
    assert_eq!((&*config.name, &*config.data.0), ("shop_c", &b"$a"[..]));
    let targets = [&task.secrets[0], &task.configs[0]].map(|it| it.target.as_deref().unwrap());
    assert_eq!(targets, ["s", "/c"]);
    for labels in [
        &service.labels,
        &task.labels,
        &stack.networks[0].labels,
        &mount.volume_labels,
        &secret.labels,
        &config.labels,
    ] {
        assert_eq!(labels[STACK_LABEL], "shop");
    }
}

#[test]
fn a_build_has_the_hosts_network_only_if_it_asks() {
    for (keys, expected) in [
        ("", (false, false, 0)),
        ("network: default", (false, false, 0)),
        ("network: host", (true, false, 0)),
        ("network: none", (false, true, 0)),
        ("extra_hosts: ['node:host-gateway']", (false, false, 1)),
    ] {
        let stack = deploy(&service(&format!("build: {{context: ., {keys}}}"))).unwrap();
        let spec = &stack.services[0].build.as_ref().unwrap().spec;
        let found = (
            spec.has_host_network,
            spec.is_offline,
            spec.gateway_hosts.len(),
        );
        assert_eq!(found, expected, "{keys}");
    }
}

#[test]
fn a_name_with_dots_stays_an_alias() {
    let stack =
        deploy("services: {Api.v1: {build: .}, b: {image: x, links: ['Api.v1:old']}}").unwrap();
    let (spec, build) = (
        &stack.spec.services[0],
        stack.services[0].build.as_ref().unwrap(),
    );
    assert_eq!(spec.name, "shop_Api-v1");
    assert_eq!(spec.task.networks[0].aliases, ["Api.v1", "old"]);
    assert_eq!(spec.task.container.as_ref().unwrap().image, "shop_api-v1");
    assert_eq!(
        (&*build.spec.tags[0], build.has_image),
        ("shop_api-v1", false)
    );
    let clash = deploy("services: {a.b: {image: x}, a-b: {image: x}}").unwrap_err();
    assert!(clash.to_string().ends_with("shop_a-b is used twice"));
}

#[test]
fn an_awaited_service_is_a_job_that_comes_first() {
    let text = service("depends_on: {z: {condition: service_completed_successfully}}")
        + "  z: {image: x, deploy: {update_config: {delay: 1s}}}\n";
    let stack = deploy(&text).unwrap();
    let (job, dependency) = (&stack.spec.services[0], &stack.services[1].dependencies[0]);
    assert_eq!(
        job.mode,
        Mode::ReplicatedJob {
            concurrent: 1,
            total: 1
        }
    );
    assert_eq!(
        (job.task.restart.condition, job.update.delay_ms),
        (RestartCondition::None, 0)
    );
    assert_eq!(
        (&*dependency.service, dependency.condition),
        ("shop_z", Condition::Completed)
    );
    assert!(warnings(&stack).starts_with("compose.yaml:3: update_config is ignored"));
    let retried = deploy(&text.replace("z: {image: x,", "z: {image: x, restart: always,"));
    assert_eq!(
        retried.unwrap().spec.services[0].task.restart.max_attempts,
        3
    );
}

#[test]
fn restart_is_a_restart_policy() {
    for (keys, condition, attempts) in [
        ("", RestartCondition::OnFailure, 0),
        ("deploy: {replicas: 1}", RestartCondition::Any, 0),
        ("restart: unless-stopped", RestartCondition::Any, 0),
        ("restart: no", RestartCondition::None, 0),
        ("restart: 'on-failure:3'", RestartCondition::OnFailure, 3),
        (
            "restart: always, deploy: {restart_policy: {condition: none}}",
            RestartCondition::None,
            0,
        ),
    ] {
        let restart = spec(keys).task.restart;
        assert_eq!(
            (restart.condition, restart.max_attempts),
            (condition, attempts),
            "{keys}"
        );
    }
}

#[test]
fn ports_on_loopback_stay_private() {
    let ports =
        spec("ports: ['127.0.0.1:80:80', '[::1]:80:80', '0.0.0.0:81:80', '[::]:81:80', 82]").ports;
    let ports: Vec<_> = ports
        .iter()
        .map(|it| (it.port, it.from.join(" ")))
        .collect();
    assert_eq!(
        ports,
        [
            (Some(80), "127.0.0.0/8".into()),
            (Some(81), String::new()),
            (None, String::new())
        ]
    );
}

#[test]
fn labels_of_netd_are_settings() {
    let spec = spec("deploy: {labels: {netd.algorithm: lc, netd.affinity: 9}}");
    assert_eq!((spec.algorithm.as_deref(), spec.affinity), (Some("lc"), 9));
}

#[test]
fn variables_stay_text_unless_they_are_swarms_templates() {
    let task = spec("environment: [UNSET, HOME, 'A={{.Name}}', 'B={{.Task.Slot}}']").task;
    assert_eq!(
        task.environment,
        [r#"A={{"{{"}}.Name}}"#, "B={{.Task.Slot}}", "HOME=/users/me"]
    );
}

#[test]
fn external_objects_are_listed_and_not_owned() {
    let text = service("networks: [n], volumes: [data:/v], secrets: [s]")
        + "networks: {n: {external: true, name: edge}}\nvolumes: {data: {external: true}}\nsecrets: {s: {external: true}}\n";
    let Deployment {
        spec, externals, ..
    } = deploy(&text).unwrap();
    assert!(spec.networks.is_empty() && spec.secrets.is_empty());
    assert!(
        externals.networks.contains("edge")
            && externals.volumes.contains("data")
            && externals.secrets.contains("s")
    );
}

#[test]
fn copies_of_a_volume_are_warned_of() {
    for (deploy_keys, volume, is_warned) in [
        ("replicas: 1", "", false),
        ("replicas: 2", "", true),
        ("mode: global", "", true),
        (
            "replicas: 2, placement: {constraints: [node.hostname == n1]}",
            "",
            false,
        ),
        ("replicas: 2", "labels: [netd.scope=node]", false),
        ("replicas: 2", "name: 'v-{{.Task.Slot}}'", false),
        (
            "replicas: 2",
            "driver_opts: {type: nfs, device: ':/x'}",
            false,
        ),
    ] {
        let text = service(&format!("volumes: [data:/v], deploy: {{{deploy_keys}}}"))
            + &format!("  b: {{image: x, volumes: [data:/v]}}\nvolumes: {{data: {{{volume}}}}}\n");
        assert_eq!(
            warnings(&deploy(&text).unwrap()).contains("different copies"),
            is_warned,
            "{text}"
        );
    }
}

#[test]
fn data_that_a_new_task_would_miss_is_warned_of() {
    for (keys, count) in [
        ("volumes: [/anonymous, /srv/db:/db]", 0),
        ("volumes: [/anonymous], deploy: {replicas: 2}", 1),
        ("volumes: ['/srv/www:/www:ro', /var/run/docker.sock:/s]", 0),
        ("volumes: [/srv/db:/db], deploy: {mode: global}", 0),
        (
            "volumes: [/srv/db:/db], deploy: {placement: {constraints: [node.id==a]}}",
            0,
        ),
    ] {
        assert_eq!(
            deploy(&service(keys)).unwrap().warnings.len(),
            count,
            "{keys}"
        );
    }
}

#[test]
fn small_relative_binds_are_sent_with_their_modes() {
    struct Modes(Memory);
    impl Files for Modes {
        fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
            self.0.read(path, limit)
        }
        fn metadata(&self, path: &Path) -> io::Result<Metadata> {
            let mode = if path.ends_with("key") {
                0o100_600
            } else {
                0o100_755
            };
            self.0.metadata(path).map(|it| Metadata { mode, ..it })
        }
        fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
            self.0.list(path)
        }
    }
    let text = service("volumes: ['./site:/www:ro', ./run.sh:/www/run.sh, /www/cache]")
        + "#> site/empty\n#> site/sub/key\nk\n#> site/run.sh\ncovered\n#> site/cache/covered\n#> run.sh\nr\n";
    let stack = project(&text)
        .unwrap()
        .deployment(&Modes(files(&text)), &crate::Site::default())
        .unwrap();
    let task = &stack.spec.services[0].task;
    let sent = task.configs.iter().chain(&task.secrets);
    let sent: Vec<_> = sent
        .map(|it| (it.target.as_deref().unwrap(), it.mode.unwrap()))
        .collect();
    assert_eq!(
        sent,
        [
            ("/www/empty", 0o555),
            ("/www/run.sh", 0o555),
            ("/www/sub/key", 0o400)
        ]
    );
    let (empty, script) = (&stack.spec.configs[0], &stack.spec.configs[1]);
    assert_eq!(
        (empty.template, script.template, &*script.data.0),
        (true, false, &b"r\n"[..])
    );
    assert!(stack.spec.secrets[0].name.starts_with("shop_key-"));
    let cover = &task.container.as_ref().unwrap().mounts[0];
    assert_eq!(
        (cover.kind, &*cover.target, cover.read_only),
        (MountKind::Tmpfs, "/www", true)
    );
    let warnings = warnings(&stack);
    assert!(warnings.contains("read-only copy of run.sh") && !warnings.contains("copy of site"));
    assert!(warnings.contains("files of site that others may not read"));
}

#[test]
fn secrets_and_variables_in_a_bind_become_no_configs() {
    let text = service("volumes: ['./app:/app:ro'], secrets: [pw]")
        + "secrets: {pw: {file: app/pw.txt}}\n#> app/pw.txt\nsecret\n#> app/.env\nsecret\n#> app/env.sh\nplain\n";
    let spec = deploy(&text).unwrap().spec;
    let configs: Vec<_> = spec.configs.iter().map(|it| &it.data.0).collect();
    assert_eq!(configs, [b"plain\n"]);
    assert_eq!(spec.services[0].task.secrets.len(), 3);
}

#[test]
fn a_missing_health_check_and_an_unknown_profile_are_warned_of() {
    let text = service("depends_on: {b: {condition: service_healthy}}") + "  b: {image: x}\n";
    assert!(warnings(&deploy(&text).unwrap()).contains("b has no healthcheck"));
    let text = service("profiles: [debug]") + "#> .env\nCOMPOSE_PROFILES=debug,debgu\n";
    let found = project(&text).unwrap().warnings;
    assert!(matches!(&found[..], [it] if it.text.ends_with("profile debgu")));
}

#[test]
fn other_relative_binds_are_refused() {
    let many: String = (0..101).map(|it| format!("#> many/{it}\n")).collect();
    let large = "a".repeat(1000 << 10);
    let all = format!(
        "#> keep/.gitkeep\n#> blank\n#> acme.json\nx\n#> app.db\nx\n#> pg-data/a\nx\n#> dir/a\nx\n{many}#> large\n{large}"
    );
    for (bind, reason) in [
        ("./missing:/a:ro", "does not exist"),
        ("./keep:/a", "empty"),
        ("./acme.json:/a", "seems to hold data"),
        ("./blank:/a", "empty"),
        ("./app.db:/a", "seems to hold data"),
        ("./pg-data:/a", "seems to hold data"),
        ("./dir:/var/lib/mysql", "seems to hold data"),
        ("./many:/a:ro", "more than 100"),
        ("./large:/a:ro", "too large"),
    ] {
        let refusal = deploy(&(service(&format!("volumes: ['{bind}']")) + &all))
            .unwrap_err()
            .to_string();
        assert!(
            refusal.contains(reason) && refusal.contains("--data-dirs"),
            "{bind}: {refusal}"
        );
    }
}

#[test]
fn values_that_a_cluster_cannot_keep_are_refused_on_their_line() {
    for keys in [
        "ports: ['192.0.2.1:80:80', '192.0.2.2:80:81']",
        "ports: ['127.0.0.1:80:80', '80:80']",
        "ports: ['80:80/sctp']",
        "ports: [80], deploy: {endpoint_mode: dnsrr}",
        "network_mode: none",
        "pid: container:x",
        "userns_mode: keep-id",
        "restart: sometimes",
        "scale: -1",
        "scale: 2, deploy: {mode: global}",
        "logging: {driver: loki}",
        "build: https://example.org/a.git",
        "deploy: {labels: [netd.affinity=long]}",
        "tmpfs: /a, volumes: [/a]",
        "volumes: [{type: npipe, target: /a}]",
    ] {
        let refusal = deploy(&service(keys)).unwrap_err().to_string();
        assert!(refusal.starts_with("compose.yaml:2: "), "{keys}: {refusal}");
    }
    let network =
        |keys: &str| deploy(&(service("") + &format!("networks: {{default: {{{keys}}}}}\n")));
    assert!(!network("driver: bridge").unwrap().spec.networks[0].local);
    for keys in [
        "driver: macvlan",
        "enable_ipv4: false",
        "ipam: {driver: other}",
        "ipam: {config: [{subnet: 10.1.0.0/24, gateway: 10.1.0.9}]}",
        "driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}",
    ] {
        assert!(
            network(keys)
                .unwrap_err()
                .to_string()
                .starts_with("compose.yaml:3: "),
            "{keys}"
        );
    }
}
