use std::path::Path;

use super::*;

fn typed(line: &str) -> Given {
    let words = std::iter::once("netd").chain(line.split_whitespace());
    let matches = command_line().try_get_matches_from(words).unwrap();
    match Command::read(&matches).unwrap() {
        Command::Run(given)
        | Command::Check(given)
        | Command::Shutdown(given)
        | Command::Cleanup(given, _) => given,
        Command::Hold(_)
        | Command::HoldApi
        | Command::HoldSinks
        | Command::HoldAddresses(_)
        | Command::Tunnel(_)
        | Command::Manual(_) => Given::default(),
    }
}

fn written(text: &str) -> Given {
    file::parse(Path::new("netd.toml"), text)
}

#[test]
fn the_command_line_is_sound() {
    command_line().debug_assert();
}

#[test]
fn every_subcommand_is_read() {
    for command in command_line().get_subcommands() {
        let operand = command
            .get_positionals()
            .filter(|it| it.is_required_set())
            .map(|_| "x");
        let words = ["netd", command.get_name()].into_iter().chain(operand);
        let read = Command::read(&command_line().get_matches_from(words)).unwrap();
        let name = command.get_name().replace('-', "");
        assert!(format!("{read:?}").to_lowercase().starts_with(&name));
    }
}

#[test]
fn every_default_is_a_valid_value() {
    for setting in settings::SETTINGS {
        let Some(default) = setting.default else {
            continue;
        };
        let line = format!("--node n1 --{}={default}", setting.flag());
        let errors = typed(&line).config().err().map_or(Vec::new(), |it| it.0);
        let lacks_listener = |error: &String| error.contains("no effect without");
        assert!(errors.iter().all(lacks_listener), "{errors:?}");
    }
}

#[test]
fn two_values_are_enough() {
    let config = typed("--static t.toml --node n1").config().unwrap();
    assert_eq!(
        (config.topology, config.instance),
        ("t.toml".into(), "n1".to_owned())
    );
    assert_eq!(config.socket, Path::new("/run/netd/netd.sock"));
    assert_eq!(config.state_dir, Path::new("/var/lib/netd/n1"));
    assert_eq!(config.bpffs, Path::new("/sys/fs/bpf"));
    assert_eq!(config.logging.format, LogFormat::Text);
    assert_eq!(config.flow_capacity, None);
}

#[test]
fn flags_win_over_the_file() {
    let file = "static = 'f.toml'\nnode = 'n1'\ninstance = 'lab'\nlog_format = 'json'\nflow_capacity = 4096\n";
    let config = typed("--node n2 --state-dir /tmp/x")
        .over(written(file))
        .config()
        .unwrap();
    assert_eq!(config.node.as_str(), "n2");
    assert_eq!(
        (config.topology, config.state_dir),
        ("f.toml".into(), "/tmp/x".into())
    );
    assert_eq!(
        (config.instance, config.flow_capacity),
        ("lab".to_owned(), Some(4096))
    );
    assert_eq!(config.logging.format, LogFormat::Json);
}

#[test]
fn everything_wrong_is_told_at_once() {
    let file = "nodes = 'n1'\nlog = 7\nflow_capacity = 5\nlog_format = 'xml'\n";
    let errors = typed("--instance a/b --log =x")
        .over(written(file))
        .config()
        .unwrap_err();
    let told = errors.to_string();
    let lines: Vec<_> = told.lines().collect();
    assert_eq!(lines.len(), 6, "{told}");
    for (line, begin) in lines.iter().zip([
        "netd.toml:2: `log` takes a string, not an integer",
        "netd.toml:1: the file has no key `nodes`; it has address_hook, advertise_addr, api_address, api_tls, attach, audit_interval, ",
        "--instance or NETD_INSTANCE: `a/b`: a name has 1 to 63 ",
        "--log or NETD_LOG: `=x`: `=x` is neither a level ",
        "netd.toml:4: `xml`: `text` or `json` is needed",
        "netd.toml:3: `5`: a number from 1024 to 16777216 is needed",
    ]) {
        assert!(line.starts_with(begin), "{line}");
    }
}

#[test]
fn a_node_forwards_for_tasks_unless_it_is_told_otherwise() {
    let config = |more: &str| {
        typed("--static t.toml --node n1")
            .over(written(more))
            .config()
    };
    assert!(!config("").unwrap().forwards_for_others);
    assert!(config("forwarding = 'all'").unwrap().forwards_for_others);
    let told = config("forwarding = 'none'").unwrap_err().to_string();
    assert_eq!(told, "netd.toml:1: `none`: `tasks` or `all` is needed");
}

#[test]
fn ports_for_masquerading_leave_some_to_the_host() {
    let typed = typed("--static t.toml --node n1");
    let config = |kind: &str, ports: &str| {
        typed
            .clone()
            .over(written(&format!(
                "masquerade = '{kind}'\nmasquerade_ports = '{ports}'"
            )))
            .config()
    };
    assert_eq!(
        config("ebpf", "2000-2999")
            .unwrap()
            .masquerade
            .unwrap()
            .last,
        2999
    );
    for (kind, ports, why) in [
        ("nftables", "2000-2999", "it needs"),
        ("ebpf", "3000-2000", "FIRST-LAST"),
        ("ebpf", "1024-65535", "more than half"),
    ] {
        let error = config(kind, ports).unwrap_err().to_string();
        assert!(error.contains(why), "{error}");
    }
}

#[test]
fn clients_of_published_ports_are_prefixes() {
    let typed = typed("--static t.toml --node n1");
    let config = |text: &str| typed.clone().over(written(text)).config();
    let some = config("ingress_from = '2001:db8::/32, 192.0.2.0/24'").unwrap();
    assert_eq!(some.ingress_from.to_string(), "192.0.2.0/24,2001:db8::/32");
    assert!(config("").unwrap().ingress_from.is_empty());
    for (bad, why) in [
        ("192.0.2.1/24", "the prefix is 192.0.2.0/24"),
        ("office", "is not a prefix"),
        ("", "a prefix is needed"),
    ] {
        let told = config(&format!("ingress_from = '{bad}'")).unwrap_err();
        assert!(told.to_string().contains(why), "{told}");
    }
}

#[test]
fn a_named_file_that_is_missing_is_an_error_and_the_default_one_is_not() {
    let args = ["netd", "--config", "/nonexistent/netd.toml"];
    let error = Command::read(&command_line().get_matches_from(args)).unwrap_err();
    assert!(
        error.to_string().starts_with("/nonexistent/netd.toml: "),
        "{error}"
    );
}

#[test]
fn cleanup_is_of_one_instance_or_of_all() {
    let all = typed("cleanup --dry-run").cleanup(true).unwrap();
    assert_eq!((all.instance, all.state), (None, "/var/lib/netd".into()));
    assert!(all.dry_run);
    let one = typed("cleanup --instance lab-n1").cleanup(false).unwrap();
    assert_eq!(one.instance.as_deref(), Some("lab-n1"));
    assert_eq!(one.state, Path::new("/var/lib/netd/lab-n1"));
}

#[test]
fn a_check_needs_no_node() {
    let (check, settings) = typed("check --static t.toml").check();
    let check = check.unwrap();
    assert_eq!((check.topology, check.node), ("t.toml".into(), None));
    assert_eq!(settings, Ok(()));
    let (check, settings) = typed("check --local own.toml").check();
    assert!(check.unwrap().is_local);
    assert_eq!(settings, Ok(()));
}

#[test]
fn without_a_file_for_all_nodes_find_each_other() {
    let line = "--node n2 --join 192.0.2.1 --join 192.0.2.3:7000 --advertise-addr fd00::2";
    let config = typed(line).config().unwrap();
    assert_eq!(config.topology, Path::new("/etc/netd/local.toml"));
    let gossip = config.source.gossip().unwrap();
    let swim::Discovery::Static(seeds) = &gossip.seeds else {
        panic!("{:?}", gossip.seeds);
    };
    let seeds: Vec<_> = seeds.iter().map(ToString::to_string).collect();
    assert_eq!(seeds, ["192.0.2.1", "192.0.2.3:7000"]);
    assert_eq!(
        (gossip.port.get(), gossip.data_path_port.get()),
        (7946, 4789)
    );
    let listed =
        typed("--node n2").over(written("discovery = 'file:/etc/peers'\ngossip_port = 80"));
    let config = listed.config().unwrap();
    let gossip = config.source.gossip().unwrap();
    assert!(matches!(gossip.seeds, swim::Discovery::File(_)));
    assert_eq!(gossip.port.get(), 80);
}

#[test]
fn without_any_file_managers_say_what_there_is() {
    let config = typed("--label rack=1 --label ssd --gossip-port 7000").config();
    let config = config.unwrap();
    assert_eq!(
        config.node.as_str(),
        rustix::system::uname().nodename().to_str().unwrap()
    );
    let Source::Managers(managed) = config.source else {
        panic!("{:?}", config.source);
    };
    assert_eq!(managed.port.get(), 7000);
    let labels: Vec<_> = managed.labels.into_iter().collect();
    let label = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    assert_eq!(labels, [label("rack", "1"), label("ssd", "")]);
}

#[test]
fn a_file_for_all_leaves_nothing_to_be_found() {
    let file = "join = '192.0.2.1'\ndata_path_port = 4790";
    let given = typed("--node n2 --static t.toml").over(written(file));
    let told = given.config().unwrap_err().to_string();
    assert_eq!(told.lines().count(), 2, "{told}");
    assert!(told.contains("netd.toml:1: `192.0.2.1`: cannot be used with `static`"));
    for (bad, why) in [
        ("join = 'a b'", "a seed is"),
        ("discovery = 'file:'", "`dns:NAME`"),
        ("advertise_addr = 'eth0'", "an address such as"),
        ("data_path_port = 80", "a number from 1024 to 49151"),
        ("cluster = '-'", "a name has"),
    ] {
        let told = typed("--node n2").over(written(bad)).config().unwrap_err();
        assert!(told.to_string().contains(why), "{bad}: {told}");
    }
}

#[test]
fn a_check_refuses_the_settings_that_a_start_refuses() {
    for text in [
        "flow_capacity = 3\naudit_interval = 0\nattach = 'xdp'\nlog = 'loud'\n",
        "bogus = 1\nflow_capacity = 3\n",
        "instance = 'a/b'\nlog_format = 'xml'\nreplace_layout = 1\n",
        "log = ",
    ] {
        let given = || typed("--static t.toml --node n1").over(written(text));
        let start = given().config().unwrap_err();
        let (check, settings) = typed("check --static t.toml --node n1")
            .over(written(text))
            .check();
        assert_eq!(settings, Err(start), "{text}");
        assert!(check.is_some(), "the topology is checked all the same");
    }
}

#[test]
fn a_log_has_levels_and_targets_with_levels() {
    let log = |text: &str| typed(&format!("--static t.toml --node n1 --log {text}")).config();
    for good in [
        "off",
        "WARN",
        "info,dataplane=debug",
        "dataplane::kernel=trace",
    ] {
        assert!(log(good).is_ok(), "{good}");
    }
    let targets = log("info,dataplane=debug").unwrap().logging.targets;
    assert!(targets.would_enable("netd", &tracing::Level::INFO));
    assert!(!targets.would_enable("netd", &tracing::Level::DEBUG));
    assert!(targets.would_enable("dataplane::kernel", &tracing::Level::DEBUG));
}

#[test]
fn a_word_that_is_no_level_does_not_silence_the_log() {
    for (bad, directive) in [
        ("loud", "loud"),
        ("dataplane", "dataplane"),
        ("3", "3"),
        ("info,loud", "loud"),
        ("info,dataplane=loud", "dataplane=loud"),
        ("info,=debug", "=debug"),
        ("a=b=debug", "a=b=debug"),
        ("[span]=debug", "[span]=debug"),
        ("info,", ""),
    ] {
        let line = format!("--static t.toml --node n1 --log {bad}");
        let told = typed(&line).config().unwrap_err().to_string();
        let expected = format!(
            "--log or NETD_LOG: `{bad}`: `{directive}` is neither a level (error, warn, info, debug, \
             trace, off) nor a target with one, as in `dataplane=debug`"
        );
        assert_eq!(told, expected);
    }
    assert!(log::targets("").is_err());
}

#[test]
fn the_settings_in_the_documentation_are_right() {
    let page = include_str!("../../../docs/operate/operations.md");
    let (_, rest) = page.split_once("```toml\n").unwrap();
    let (example, _) = rest.split_once("```").unwrap();
    let config = typed("").over(written(example)).config().unwrap();
    assert_eq!(config.flow_capacity, Some(1_048_576));
}

#[test]
fn only_the_hosts_own_netd_takes_dockers_socket() {
    let socket = |line: &str| {
        let socket = typed(line).docker_socket();
        (socket.path, socket.is_default, socket.group)
    };
    let (path, group) = (Some("/var/run/docker.sock".into()), Some("docker"));
    assert_eq!(socket("--node n1"), (path.clone(), true, group));
    let named = socket("--instance lab --docker-socket /var/run/docker.sock");
    assert_eq!(named, (path, false, group));
    let elsewhere = socket("--docker-socket /srv/docker.sock");
    assert_eq!(elsewhere, (Some("/srv/docker.sock".into()), false, None));
    for line in [
        "--instance lab",
        "--socket /tmp/netd.sock",
        "--docker-socket=",
        "--docker-cluster-socket /run/docker.sock",
    ] {
        assert_eq!(socket(line), (None, false, None), "{line}");
    }
}

#[test]
fn defaults_for_logs_are_checked_at_the_start() {
    let config = |text: &str| typed("--node n1").over(written(text)).config();
    let good = config("log_driver = 'local'\nlog_options = 'labels=tier,team,max-file=3'");
    let log = good.unwrap().container_log;
    assert_eq!(log.driver(), "local");
    assert_eq!(log.options["labels"], "tier,team");
    assert_eq!(log.max_files(), Some(3));
    for (bad, why) in [
        ("log_driver = 'paper'", "`paper`: one of "),
        ("log_driver = 'gelf'", "gelf-address"),
        ("log_options = 'max-file'", "options are needed"),
        ("log_options = 'max-size=x'", "invalid value 'x'"),
    ] {
        let told = config(bad).unwrap_err().to_string();
        assert!(told.contains(why), "{told}");
    }
}

#[test]
fn listeners_for_the_outside_are_off_until_they_are_set() {
    assert_eq!(typed("--node n1").config().unwrap().listeners(), []);
    let file = "dns_address = '[::]:53'\ndns_clients = '192.0.2.0/24'\ndns_ttl = 0\ncatalog_addresses = 'ingress'";
    let line = "--node n1 --catalog-address 0.0.0.0:8500 --catalog-datacenter West";
    let config = typed(line).over(written(file)).config().unwrap();
    let ports: Vec<_> = config.listeners().iter().map(|it| it.0).collect();
    assert_eq!(ports, [8500, 53, 53]);
    let outside = config.outside;
    assert_eq!(outside.catalog_addresses, api::CatalogAddresses::Ingress);
    assert_eq!(outside.catalog_datacenter.as_str(), "west");
    assert_eq!(outside.dns_ttl, 0);
    let local = typed("--node n1 --static t.toml --health-address [::1]:8501");
    assert!(local.config().is_ok());
}

#[test]
fn listeners_that_cannot_work_are_refused() {
    for (line, why) in [
        ("--health-address 8501", "an address with a port"),
        ("--api-address 127.0.0.1:0", "an address with a port"),
        ("--dns-address 0.0.0.0:53", "set dns_clients"),
        ("--dns-address [::]:53 --dns-clients=", "set dns_clients"),
        ("--dns-address [::]:53 --dns-clients all", "is not a prefix"),
        ("--dns-address [::1]:53 --dns-zone consul", "always served"),
        ("--dns-address [::1]:53 --dns-ttl 1d", "from 0 to 86400"),
        ("--dns-address [::1]:53 --catalog-addresses x", "`ingress`"),
        ("--dns-zone example", "no effect without dns_address"),
        ("--api-tls /etc/tls", "no effect without api_address"),
        ("--static t --dns-address [::1]:53", "needs cluster mode"),
        ("--local t --catalog-address [::1]:85", "needs cluster mode"),
        ("--local t --api-address [::1]:85", "needs cluster mode"),
        ("--static t --health-address [::]:85", "only a loopback"),
        ("--static t --metrics-address [::]:85", "only a loopback"),
        ("--ui-address [::]:9443", "needs ui_tls"),
        ("--ui-tls /etc/netd/ui", "no effect without ui_address"),
    ] {
        let told = typed(&format!("--node n1 {line}")).config().unwrap_err();
        assert!(told.0.len() == 1 && told.0[0].contains(why), "{told}");
    }
}
