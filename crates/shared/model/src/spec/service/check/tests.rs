use super::*;
use crate::spec::PublishSpec;
use crate::{Affinity, Algorithm, Balancing, Id, Port, Protocol, Returns, Sources};

fn service() -> ServiceSpec {
    let mut service = ServiceSpec::new("web".parse().unwrap(), &["serve"]);
    service.endpoint.ports = vec![port(80, Protocol::Tcp), port(80, Protocol::Udp)];
    service
}

fn balancing() -> Balancing {
    Balancing {
        algorithm: Algorithm::DEFAULT_VIP,
        affinity: Affinity::default(),
    }
}

fn port(number: i64, protocol: Protocol) -> PublishSpec {
    PublishSpec {
        rate: None,
        published: Some(Port::try_from(number).unwrap()),
        target: Port::try_from(8080).unwrap(),
        protocol,
        mode: PublishMode::Ingress,
        balancing: balancing(),
        returns: Returns::Via,
        from: Sources::default(),
        is_within_labels: false,
        firewall: None,
        addresses: [].into(),
    }
}

fn file(name: &str, target: &str) -> DataFile {
    DataFile {
        id: Id::new(1),
        name: name.to_owned(),
        target: target.to_owned(),
        owner: (0, 0),
        mode: 0o444,
    }
}

fn refusal(change: impl FnOnce(&mut ServiceSpec)) -> String {
    let mut spec = service();
    change(&mut spec);
    spec.check().unwrap_err().to_string()
}

#[test]
fn an_ordinary_service_can_be() {
    assert_eq!(service().check(), Ok(()));
}

#[test]
fn a_service_has_a_name_of_dns() {
    let text = refusal(|spec| spec.name = "a.b".parse().unwrap());
    assert_eq!(text, "name must be valid as a DNS name component");
}

#[test]
fn tasks_have_a_thousandth_of_a_cpu_at_least() {
    let expected = "invalid cpu value 0.0005: Must be at least 0.001";
    let text = refusal(|spec| spec.task.resources.limit_nano_cpus = 500_000);
    assert_eq!(text, expected);
    let text = refusal(|spec| spec.task.resources.reserve_nano_cpus = 500_000);
    assert_eq!(text, expected);
}

#[test]
fn tasks_have_4_mib_at_least() {
    let expected = "invalid memory value 1024: Must be at least 4MiB";
    let text = refusal(|spec| spec.task.resources.limit_memory_bytes = 1024);
    assert_eq!(text, expected);
    let text = refusal(|spec| spec.task.resources.reserve_memory_bytes = 1024);
    assert_eq!(text, expected);
}

#[test]
fn tasks_run_something() {
    let text = refusal(|spec| spec.task.process.command.clear());
    assert_eq!(text, "ContainerSpec: a command must be provided");
}

#[test]
fn health_is_not_tested_more_often_than_each_millisecond() {
    let health = Health {
        test: vec!["true".to_owned()],
        interval: Duration::from_secs(1),
        timeout: Duration::ZERO,
        retries: 3,
        start_period: Duration::from_micros(999),
        start_interval: Duration::ZERO,
    };
    let text = refusal(|spec| spec.task.process.health = Some(health));
    let expected = "ContainerSpec: StartPeriod in HealthConfig cannot be less than 1ms";
    assert_eq!(text, expected);
}

#[test]
fn secrets_and_configs_are_files_of_their_own() {
    let text = refusal(|spec| {
        spec.task.process.secrets = vec![file("a", "key"), file("b", "key")];
    });
    let expected = "secret references 'a' and 'b' have a conflicting target: 'key'";
    assert_eq!(text, expected);
    let text = refusal(|spec| spec.task.process.configs = vec![file("a", "")]);
    let expected = "malformed file config reference, invalid target file name provided";
    assert_eq!(text, expected);
}

#[test]
fn a_number_of_tasks_was_never_negative() {
    let minus = u64::MAX;
    let text = refusal(|spec| spec.mode = Mode::Replicated { replicas: minus });
    assert_eq!(text, "Number of replicas must be non-negative");
    let job = |concurrent, total| Mode::ReplicatedJob { concurrent, total };
    let text = refusal(|spec| spec.mode = job(minus, 1));
    assert_eq!(text, "Maximum concurrent jobs must not be negative");
    let text = refusal(|spec| spec.mode = job(1, minus));
    assert_eq!(text, "Total completed jobs must not be negative");
}

#[test]
fn tasks_at_a_time_have_a_limit() {
    let many = MAX_REPLICAS + 1;
    let job = Mode::ReplicatedJob {
        concurrent: many,
        total: many,
    };
    for mode in [Mode::Replicated { replicas: many }, job] {
        let text = refusal(|spec| spec.mode = mode);
        assert_eq!(text, "a service can have at most 100000 tasks at a time");
    }
    assert_eq!(
        check_mode(Mode::ReplicatedJob {
            concurrent: 2,
            total: many
        }),
        Ok(())
    );
}

#[test]
fn tasks_of_jobs_are_not_replaced() {
    let text = refusal(|spec| {
        spec.mode = Mode::GlobalJob;
        spec.update.parallelism = 2;
    });
    assert_eq!(text, "Jobs may not have an update config");
}

#[test]
fn the_share_that_may_fail_is_a_share() {
    let expected = "TaskSpec: update-maxfailureratio cannot be less than 0 or bigger than 1";
    for ratio in [-0.1, 1.1, f32::NAN] {
        let text = refusal(|spec| spec.update.max_failure_ratio = ratio);
        assert_eq!(text, expected);
    }
}

#[test]
fn ports_of_the_mesh_need_a_vip() {
    let text = refusal(|spec| spec.endpoint.mode = EndpointMode::RoundRobin);
    let expected = "EndpointSpec: port published with ingress mode can't be used with dnsrr mode";
    assert_eq!(text, expected);
}

#[test]
fn a_port_is_published_once() {
    let text = refusal(|spec| spec.endpoint.ports.push(port(80, Protocol::Tcp)));
    assert_eq!(text, "EndpointSpec: duplicate published ports provided");
    let mut spec = service();
    for port in &mut spec.endpoint.ports {
        (port.published, port.protocol) = (None, Protocol::Tcp);
    }
    assert_eq!(spec.check(), Ok(()));
}
