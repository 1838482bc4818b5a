//! Roles, tokens, and the sockets of tasks with the label `netd.api`.

mod answers;
mod sockets;

use std::fs;
use std::path::Path;

use anyhow::Result;
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, image};
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};

use super::run_in;

/// Shell functions. `n1` and `n2` run a command on a node, `with TOKEN` one that asks the manager over TCP on its loopback, and
/// `fails TEXT` one that has to fail with this text.
const PRELUDE: &str = r#"
    n1() { ip netns exec ${CLIENT%client}n1 "$@"; }
    n2() { ip netns exec ${CLIENT%client}n2 "$@"; }
    with() {
        token=$(cat $1.token); shift
        n1 env NETD_HOST=http://127.0.0.1:2380 NETD_TOKEN=$token DOCKER_HOST=tcp://127.0.0.1:2380 \
            DOCKER_CONFIG=$PWD/$token sh -c 'mkdir -p $DOCKER_CONFIG
            echo "{\"HttpHeaders\": {\"Authorization\": \"Bearer $NETD_TOKEN\"}}" >$DOCKER_CONFIG/config.json; exec "$@"' - "$@"
    }
    soon() { limit=$(($(date +%s) + 60)); until "$@" 2>soon.err; do test $(date +%s) -lt $limit || { cat soon.err >&2; return 1; }; sleep 0.3; done; }
    fails() { text=$1; shift; if "$@" >failure 2>&1; then return 1; fi; cat failure >&2; grep -q "$text" failure; }
    status() { wanted=$1; shift; test "$("$@" -s -m 20 -o /dev/null -w '%{http_code}')" = $wanted; }
    "#;

fn run(lab: &Lab, script: &str) -> Result<String> {
    run_in(lab, &[PRELUDE, script].concat())
}

/// A manager and a worker with these options, and the image `web:1`.
fn pair(prefix: &str, options: [&str; 2]) -> Result<Lab> {
    let mut spec = Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name(prefix), 2)
    };
    for (node, options) in ["n1", "n2"].into_iter().zip(options) {
        let options = options.split_whitespace().map(str::to_owned);
        spec.node_args.insert(node.to_owned(), options.collect());
    }
    let lab = Lab::started(spec)?;
    image::write("web:1", &lab.file("web.tar"))?;
    run(&lab, "netctl image load web.tar")?;
    Ok(lab)
}

/// Writes a CA, a certificate of `localhost`, and one for each unit, all with the key `key.pem`.
pub(super) fn write_certificates(directory: &Path, units: &[&str]) -> Result<()> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "CA");
    let (ca_key, key) = (KeyPair::generate()?, KeyPair::generate()?);
    fs::write(directory.join("ca.pem"), params.self_signed(&ca_key)?.pem())?;
    fs::write(directory.join("key.pem"), key.serialize_pem())?;
    let issuer = Issuer::new(params, ca_key);
    for unit in units.iter().chain(&["cert"]) {
        let mut params = CertificateParams::new(vec!["localhost".to_owned()])?;
        let name = &mut params.distinguished_name;
        name.push(DnType::OrganizationalUnitName, *unit);
        let certificate = params.signed_by(&key, &issuer)?;
        fs::write(directory.join(format!("{unit}.pem")), certificate.pem())?;
    }
    Ok(())
}

#[test]
fn tokens_and_certificates_give_their_roles_and_no_more() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    write_certificates(
        directory.path(),
        &["netd:admin", "netd:discover", "netd:reader"],
    )?;
    let certificates = directory.path().display();
    let manager = format!(
        "--api-address 127.0.0.1:2380 --docker-address 127.0.0.1:2376 --docker-cluster-address 127.0.0.1:3376 \
         --docker-certificates {certificates} --catalog-address 0.0.0.0:8500 --health-address 0.0.0.0:8501 \
         --metrics-address 0.0.0.0:9323"
    );
    let worker = format!(
        "--api-address 127.0.0.1:2380 --docker-address 127.0.0.1:2376 --docker-certificates {certificates}"
    );
    let mut lab = pair("roles", [&manager, &worker])?;
    run(&lab, answers::OBJECTS)?;
    answers::check(&lab)?;
    run(&lab, OPERATING)?;
    run(&lab, &format!("cd {certificates}\n{CERTIFICATES}"))?;
    run(&lab, CLEAR_TEXT)?;
    run(&lab, TOKENS)?;

    lab.kill("n1")?;
    let script = r#"
        ask() { status $1 n2 curl -H "X-Consul-Token: $(cat $2.token)" 127.0.0.1:2380/netd/v1/flows; }
        ask 503 admin
        # For longer than a verdict is fresh.
        end=$(($(date +%s) + 3)); while test $(date +%s) -lt $end; do ask 200 operate; done; ask 200 operate
        "#;
    run(&lab, script)?;

    // The worker remembers the setting for certificates without a manager.
    lab.kill("n2")?;
    lab.start("n2")?;
    let script = "n2 docker --tlsverify --tlscacert ca.pem --tlscert cert.pem --tlskey key.pem -H tcp://localhost:2376 ps";
    run(&lab, &format!("cd {certificates}\n{script}"))?;
    lab.down()
}

const OPERATING: &str = r#"
    spec() { netctl service inspect --format '{{json .Spec}}' $1 | sed 's/"Force":[0-9]*//; s/"Replicas":[0-9]*//'; }
    for service in idle x; do
        before=$(spec $service)
        with operate docker service scale -d $service=0
        with operate docker service update -d --force $service
        with operate $netctl service update -d --force $service
        test "$(spec $service)" = "$before"
    done
    test "$(netctl service inspect --format '{{.Spec.Task.Force}} {{.Desired}}' x)" = '2 0'
    with operate docker service rollback -d x; test $(netctl service inspect --format '{{.Spec.Task.Force}}' x) = 1
    with operate $netctl service scale -d idle=0
    for change in '--env-add A=1' '--label-add netd.api=discover' '--replicas 2 --mount-add type=bind,src=/,dst=/host'; do
        fails 'needs the role admin' with operate docker service update -d $change x
    done
    fails 'needs the role admin' with operate $netctl service update -d --env-add A=1 x
    fails 'needs the role operate' with read docker service scale -d x=1
    fails 'needs the role operate' with read $netctl service scale -d x=1
    with operate docker node update --availability drain n2; test $(netctl node inspect --format '{{.Spec.Availability}}' n2) = drain
    fails 'needs the role admin' with operate docker node promote n2
    fails 'needs the role admin' with operate docker node update --label-add a=1 n2
    fails 'needs the role admin' with operate $netctl token create more --role admin
    with discover docker info; with discover docker ps; with discover docker service ps x; with discover docker stack ls
    with admin docker exec x true
    "#;

const CERTIFICATES: &str = r#"
    as() { unit=$1; shift; $node docker --tlsverify --tlscacert ca.pem --tlscert $unit.pem --tlskey key.pem -H tcp://localhost:$port "$@"; }
    node=n1
    for port in 2376 3376; do
        fails 'names no role' as cert ps
        as netd:admin container inspect x | grep -q spec-env
        as netd:discover container inspect x >answer; grep -q '"Running": true' answer; not grep spec- answer
        as netd:discover ps --no-trunc >answer; grep -q web:1 answer; not grep spec- answer
        fails 'needs the role read' as netd:discover logs x
        fails 'needs the role admin' as netd:discover exec x true
        fails 'names no known role' as netd:reader ps
    done
    node=n2 port=2376; fails 'names no role' as cert ps
    netctl cluster update --require-certificate-roles=false; soon as cert ps
    node=n1; soon as cert exec x true
    netctl doctor | grep -q 'cluster update --require-certificate-roles'
    netctl cluster update --require-certificate-roles; fails 'names no role' as cert ps
    node=n2; soon fails 'names no role' as cert ps
    netctl cluster update --require-certificate-roles=false; soon as cert ps
    "#;

const CLEAR_TEXT: &str = r#"
    outside() { ip netns exec $CLIENT curl -s -m 20 -H "Authorization: Bearer $(cat $1.token)" $NODE:$2; }
    for place in 8500/v1/catalog/services 8501/ports/8080 9323/metrics; do outside read $place | grep -q 'has no TLS'; done
    outside discover 8500/v1/catalog/services | grep -q '^{'
    outside discover 9323/metrics | grep -q 'role metrics'
    fails 'NETD_TOKEN is not sent' with admin $netctl --host http://$NODE:2380 service ls
    "#;

const TOKENS: &str = r#"
    test "$(netctl token ls --format '{{.Name}}={{.Role}}' | xargs)" = 'admin=admin discover=discover operate=operate read=read'
    fails 'already exists\|conflicts' netctl token create read --role admin
    fails 'lifetime' netctl token create never --role read --expires 0
    status 401 n1 curl 127.0.0.1:8500/v1/catalog/services

    worker=127.0.0.1:2380/netd/v1
    status 200 n2 curl $worker/containers; status 403 n2 curl $worker/flows
    status 401 n2 curl -H 'Host: rebound.example' $worker/containers
    status 401 n2 curl "$worker/containers?token=netd_$(printf %064d 0)"
    for role in read operate; do status 200 n2 curl "$worker/flows?token=$(cat $role.token)"; done

    # Streams end on both nodes, also an upgraded one. Their clients would wait for longer than `soon`.
    netctl token create gone --role admin >gone.token
    { with gone timeout 90 docker exec x sh -c 'echo up; sleep 600' >exec.out || true; touch exec.ended; } >/dev/null 2>&1 &
    { n2 curl -sN -m 90 -D events.out "$worker/events?token=$(cat read.token)" || true; touch events.ended; } >/dev/null 2>&1 &
    soon grep -qs up exec.out; soon grep -qs 200 events.out; not ls *.ended
    netctl token rm gone read; soon test -f exec.ended -a -f events.ended
    fails 'revoked' with gone $netctl service ls; status 401 n2 curl "$worker/flows?token=$(cat read.token)"

    # On a slow machine a token may expire before its stream begins.
    expires() {
        name=short$(date +%s%N); netctl token create $name --role read --expires 2s >short.token
        n2 curl -sN -m 30 -D short.out "$worker/events?token=$(cat short.token)" || test $? != 28 || exit 1
        grep -q "^HTTP/1.1 200" short.out
    }
    soon expires; fails 'expired' with short $netctl service ls; netctl token ls | grep -q 'short.*expired'
    "#;
