//! Meanings that depend on the cluster, and on what is deployed there.

use api::cluster::{Mode, MountKind, RestartCondition, ServiceSpec};

use super::{files, project, service};
use crate::{DataDirectories, Site};

fn site(is_only_node: bool, data_directories: Option<DataDirectories>) -> Site {
    Site {
        node: "n1".to_owned(),
        is_only_node,
        data_directories,
        ..Site::default()
    }
}

/// A directory that a removed service has left on n1.
fn left_tie(source: &str) -> api::Tie {
    api::Tie {
        source: source.to_owned(),
        node: "n1".to_owned(),
        ..api::Tie::default()
    }
}

/// Stores a service as managers do: its stated tie becomes a record.
fn deploy(site: &mut Site, spec: &ServiceSpec) {
    let mut stored = spec.clone();
    if stored.labels.remove(api::DATA_DIRS_LABEL).is_some() {
        let pin = stored.task.placement.constraints.pop().unwrap();
        let mount = &spec.task.container.as_ref().unwrap().mounts[0];
        site.ties.push(api::Tie {
            service: spec.name.clone(),
            target: mount.target.clone(),
            node: pin.replace("node.hostname==", ""),
            ..left_tie(place(spec).1)
        });
    }
    site.services.insert(stored.name.clone(), stored);
}

fn lower(text: &str, site: &Site) -> Result<ServiceSpec, String> {
    let deployment = project(text).unwrap().deployment(&files(text), site);
    Ok(deployment
        .map_err(|it| it.to_string())?
        .spec
        .services
        .remove(0))
}

/// The kind and source of the first mount, and the constraints.
fn place(spec: &ServiceSpec) -> (MountKind, &str, &[String]) {
    let mount = &spec.task.container.as_ref().unwrap().mounts[0];
    (
        mount.kind,
        mount.source.as_deref().unwrap(),
        &spec.task.placement.constraints,
    )
}

#[test]
fn a_data_directory_stays_on_the_only_node_when_others_join() {
    let text = service("volumes: ['./data:/data']");
    let first = lower(&text, &site(true, None)).unwrap();
    let (kind, source, constraints) = place(&first);
    assert_eq!(
        (kind, constraints),
        (MountKind::Bind, &["node.hostname==n1".to_owned()][..])
    );
    assert!(source.starts_with('/') && source.ends_with("/data"));
    let mut later = site(false, None);
    assert!(
        lower(&text, &later)
            .unwrap_err()
            .contains("--data-dirs node")
    );
    later.node = "n2".to_owned();
    deploy(&mut later, &first);
    assert_eq!(lower(&text, &later).unwrap(), first);
}

#[test]
fn another_checkout_states_the_node_of_the_first_so_that_managers_refuse_it() {
    let mut site = site(false, Some(DataDirectories::Node));
    let first = lower(&service("volumes: ['../old/data:/data']"), &site).unwrap();
    deploy(&mut site, &first);
    (site.node, site.data_directories) = ("n2".to_owned(), None);
    let text = service("volumes: ['./data:/data']") + "#> data/README\nx\n";
    let second = lower(&text, &site).unwrap();
    assert_eq!(
        (place(&second).2, second.force_data),
        (place(&first).2, false)
    );
    site.is_forced = true;
    assert!(lower(&text, &site).unwrap().force_data);
}

#[test]
fn a_directory_with_files_becomes_a_volume_once_they_are_imported() {
    let text = service("volumes: ['./data:/data']");
    let mut site = site(false, Some(DataDirectories::Volume));
    let spec = lower(&text, &site).unwrap();
    let (kind, volume, constraints) = place(&spec);
    assert_eq!((kind, constraints), (MountKind::Volume, &[][..]));
    let text = text + "#> data/rows\n1\n";
    assert!(
        lower(&text, &site)
            .unwrap_err()
            .contains(&format!("volume import {volume}"))
    );
    site.volumes.insert(volume.to_owned());
    assert_eq!(lower(&text, &site).unwrap(), spec);
    site.data_directories = None;
    assert!(
        lower(&text, &site)
            .unwrap_err()
            .contains("so has its volume")
    );
}

#[test]
fn only_new_services_of_a_file_for_compose_are_done_after_an_exit_with_0() {
    let condition = |keys, site: &Site| lower(&service(keys), site).unwrap().task.restart.condition;
    let mut site = Site::default();
    assert_eq!(condition("init: true", &site), RestartCondition::OnFailure);
    assert_eq!(condition("restart: always", &site), RestartCondition::Any);
    let for_swarm = lower(&service("deploy: {replicas: 1}"), &site).unwrap();
    assert_eq!(for_swarm.task.restart.condition, RestartCondition::Any);
    site.services.insert(for_swarm.name.clone(), for_swarm);
    assert_eq!(condition("init: true", &site), RestartCondition::Any);
}

#[test]
fn a_read_only_source_is_not_created() {
    let creates = |bind| {
        let spec = lower(&service(&format!("volumes: ['{bind}']")), &Site::default()).unwrap();
        spec.task.container.unwrap().mounts[0].create_source
    };
    assert!(creates("/srv/app:/app") && !creates("/srv/app.conf:/app.conf:ro"));
}

#[test]
fn fixed_addresses_are_left_out_of_the_range_of_their_network() {
    let text = service("networks: {n: {ipv4_address: 10.5.0.200, ipv6_address: 'fd00::9'}}")
        + "networks: {n: {enable_ipv6: true, ipam: {config: [{subnet: 10.5.0.0/24}, {subnet: 'fd00::/64'}]}}}\n";
    let spec = super::deploy(&text).unwrap().spec;
    assert_eq!(
        spec.services[0].task.labels["netd.addresses"],
        "10.5.0.200,fd00::9"
    );
    assert_eq!(
        spec.networks[0].subnets[0].range.unwrap().to_string(),
        "10.5.0.0/25"
    );
}

#[test]
fn a_directory_keeps_its_place_under_another_name_and_for_readers() {
    let mut site = site(false, Some(DataDirectories::Node));
    let first = lower(&service("volumes: ['./data/db:/data']"), &site).unwrap();
    (site.node, site.data_directories) = ("n2".to_owned(), None);
    deploy(
        &mut site,
        &ServiceSpec {
            name: "shop_old".to_owned(),
            ..first.clone()
        },
    );
    let writer = "  b: {image: x, volumes: ['./data/db:/other']}\n#> data/README\nx\n";
    let reader = lower(&(service("volumes: ['./data:/all:ro']") + writer), &site).unwrap();
    assert_eq!(
        (place(&reader).0, place(&reader).2),
        (MountKind::Bind, place(&first).2)
    );
}

#[test]
fn a_directory_keeps_its_node_when_the_file_states_that_and_then_drops_it() {
    let pinned = |node| {
        service(&format!(
            "volumes: ['./data:/data'], deploy: {{placement: {{constraints: [node.hostname=={node}]}}}}"
        ))
    };
    let mut site = site(false, Some(DataDirectories::Node));
    let first = lower(&pinned("n3"), &site).unwrap();
    deploy(&mut site, &first);
    let free = lower(&service("volumes: ['./data:/data']"), &site).unwrap();
    assert_eq!(place(&free).2, ["node.hostname==n3"]);
}

#[test]
fn a_reader_keeps_the_volume_of_a_directory_that_has_lost_its_writer() {
    let mut site = site(false, Some(DataDirectories::Volume));
    let writer = lower(&service("volumes: ['./data:/data']"), &site).unwrap();
    site.services.insert(writer.name.clone(), writer.clone());
    site.data_directories = None;
    let reader = lower(&service("volumes: ['./data:/data:ro']"), &site).unwrap();
    assert_eq!(place(&reader), place(&writer));
}

#[test]
fn a_service_on_all_nodes_keeps_the_read_only_bind_that_it_has_there() {
    let text = service("volumes: ['./pub:/pub:ro'], deploy: {mode: global}") + "#> pub/page\n1\n";
    let mut deployed = lower(&text, &site(true, Some(DataDirectories::Node))).unwrap();
    deployed.task.placement.constraints.clear();
    deployed.labels.remove(api::DATA_DIRS_LABEL);
    let mut site = site(false, None);
    site.services
        .insert(deployed.name.clone(), deployed.clone());
    assert_eq!(place(&lower(&text, &site).unwrap()), place(&deployed));
}

#[test]
fn networks_are_searched_as_by_dockerd_or_as_they_are_deployed() {
    let text = service("networks: [a, b, c, d]")
        + "networks: {a: {internal: true, name: a}, b: {external: true}, c: {name: z}, d: {name: m}}\n";
    let order =
        |it: &ServiceSpec| String::from_iter(it.task.networks.iter().map(|it| &*it.network));
    let mut site = site(false, None);
    site.internal_networks.insert("b".to_owned());
    let mut first = lower(&text, &site).unwrap();
    assert_eq!(order(&first), "mzab");
    first.task.networks.reverse();
    site.services.insert(first.name.clone(), first);
    assert_eq!(order(&lower(&text, &site).unwrap()), "bazm");
}

#[test]
fn a_reader_with_a_copy_gets_the_directory_once_another_service_writes_that() {
    let (reader, files) = (service("volumes: ['./data:/data:ro']"), "#> data/page\n1\n");
    let mut site = site(true, None);
    let first = lower(&(reader.clone() + files), &site).unwrap();
    assert_eq!(first.task.configs.len(), 1);
    site.services.insert(first.name.clone(), first);
    let both = reader + "  b: {image: x, volumes: ['./data:/out']}\n" + files;
    assert_eq!(place(&lower(&both, &site).unwrap()).0, MountKind::Bind);
}

#[test]
fn a_service_on_all_nodes_is_not_tied_for_its_settings_and_gets_no_volume_for_data() {
    let global = |bind| {
        service(&format!("volumes: ['{bind}'], deploy: {{mode: global}}")) + "#> proxy.yml\n1\n"
    };
    let on_node = site(false, Some(DataDirectories::Node));
    let proxy = lower(&global("./proxy.yml:/proxy.yml:ro"), &on_node).unwrap();
    assert!(proxy.task.placement.constraints.is_empty() && proxy.task.configs.len() == 1);
    let refusal = lower(
        &global("./data:/data"),
        &site(false, Some(DataDirectories::Volume)),
    );
    assert!(refusal.unwrap_err().contains("cannot share a volume"));
}

#[test]
fn a_directory_in_use_changes_its_place_only_by_force_and_without_a_writer() {
    let text = service("volumes: ['./data:/data']");
    let mut site = site(false, Some(DataDirectories::Node));
    let mut first = lower(&text, &site).unwrap();
    deploy(&mut site, &first);
    site.data_directories = Some(DataDirectories::Volume);
    assert_eq!(lower(&text, &site).unwrap(), first);
    site.is_forced = true;
    assert!(lower(&text, &site).unwrap_err().contains("still writes"));
    first.mode = Mode::Replicated { replicas: 0 };
    site.services.insert(first.name.clone(), first);
    let second = lower(&text, &site).unwrap();
    assert_eq!(place(&second).0, MountKind::Volume);
    let second = ServiceSpec {
        force_data: false,
        ..second
    };
    site.services.insert(second.name.clone(), second.clone());
    site.ties.clear();
    (site.is_forced, site.data_directories) = (false, Some(DataDirectories::Node));
    assert_eq!(lower(&text, &site).unwrap(), second);
}

#[test]
fn a_directory_keeps_its_node_after_the_removal_of_its_service() {
    let (text, mut site) = (
        service("volumes: ['./data:/data']"),
        site(false, Some(DataDirectories::Node)),
    );
    let first = lower(&text, &site).unwrap();
    site.node = "n2".to_owned();
    site.ties.push(left_tie(place(&first).1));
    assert_eq!(lower(&text, &site).unwrap(), first);
}

#[test]
fn a_directory_that_any_service_writes_does_not_become_a_volume() {
    let text = service("volumes: ['./data:/data']");
    let mut by_docker = lower(&text, &site(true, None)).unwrap();
    by_docker.task.placement.constraints.clear();
    let mut site = site(false, Some(DataDirectories::Volume));
    site.services.insert(by_docker.name.clone(), by_docker);
    assert_eq!(place(&lower(&text, &site).unwrap()).0, MountKind::Bind);
    site.is_forced = true;
    assert!(lower(&text, &site).unwrap_err().contains("still writes"));
}

#[test]
fn an_empty_directory_does_not_replace_its_volume_after_the_removal_of_the_stack() {
    let (text, mut site) = (
        service("volumes: ['./data:/data']"),
        site(false, Some(DataDirectories::Volume)),
    );
    let volume = place(&lower(&text, &site).unwrap()).1.to_owned();
    site.volumes.insert(volume);
    site.data_directories = Some(DataDirectories::Node);
    assert!(
        lower(&text, &site)
            .unwrap_err()
            .contains("has its data in volume")
    );
}

#[test]
fn a_directory_in_a_volume_gets_another_path_only_by_force() {
    for path in ["./data/db", "./pgdata"] {
        let mut site = site(true, Some(DataDirectories::Volume));
        let first = lower(&service("volumes: ['./data:/data']"), &site).unwrap();
        deploy(&mut site, &first);
        let text = service(&format!("volumes: ['{path}:/data']"));
        assert!(lower(&text, &site).unwrap_err().contains("has its data in"));
        site.is_forced = true;
        lower(&text, &site).unwrap();
    }
}

#[test]
fn a_job_runs_always_for_a_directory_that_no_other_service_writes() {
    for (of_app, runs_always) in [("./data", true), ("./db", false)] {
        let text = format!(
            "services:\n  a: {{image: x, volumes: ['./db:/sql']}}\n  \
             b: {{image: x, volumes: ['{of_app}:/data'], depends_on: {{a: {{condition: service_completed_successfully}}}}}}\n"
        );
        let deployment = project(&text)
            .unwrap()
            .deployment(&files(&text), &site(true, None));
        assert_eq!(deployment.unwrap().services[0].runs_always, runs_always);
    }
}

#[test]
fn a_global_service_keeps_its_nodes_though_another_binds_its_directory_on_one() {
    let text = service("volumes: ['./data:/data']");
    let tied = lower(&text, &site(true, None)).unwrap();
    let mut global = ServiceSpec {
        mode: Mode::Global,
        ..tied.clone()
    };
    global.task.placement.constraints.clear();
    global.labels.remove(api::DATA_DIRS_LABEL);
    let mut later = site(false, None);
    deploy(&mut later, &global);
    deploy(
        &mut later,
        &ServiceSpec {
            name: "other".to_owned(),
            ..tied
        },
    );
    let text = service("volumes: ['./data:/data'], deploy: {mode: global}");
    assert_eq!(place(&lower(&text, &later).unwrap()), place(&global));
    later.services.remove("other");
    assert_eq!(place(&lower(&text, &later).unwrap()), place(&global));
}

#[test]
fn a_file_without_replicas_leaves_their_number_alone() {
    let replicated = |replicas| Mode::Replicated { replicas };
    let job = |total| Mode::ReplicatedJob {
        concurrent: total,
        total,
    };
    for (present, keys, expected) in [
        (replicated(4), "", replicated(4)),
        (replicated(0), "deploy: {mode: replicated}", replicated(0)),
        (replicated(4), "deploy: {replicas: 1}", replicated(1)),
        (replicated(4), "scale: 2", replicated(2)),
        (replicated(4), "deploy: {mode: replicated-job}", job(1)),
        (job(0), "deploy: {labels: {netd.schedule: manual}}", job(1)),
        (Mode::Global, "", replicated(1)),
    ] {
        let mut site = Site::default();
        let mut deployed = lower(&service(""), &site).unwrap();
        deployed.mode = present;
        site.services.insert(deployed.name.clone(), deployed);
        assert_eq!(
            lower(&service(keys), &site).unwrap().mode,
            expected,
            "{keys}"
        );
    }
}
