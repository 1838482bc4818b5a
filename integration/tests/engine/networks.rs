//! The networks of containers, as Docker's users expect them.

use std::time::Duration;

use anyhow::{Result, ensure};
use integration::{can_make_labs, command, wait};

use crate::docker::{nodes, run};

/// Shell functions: `on` runs a script in a new container, and `get ADDRESS` there says whether port 8080 answers.
const PRELUDE: &str = r#"
    get='get() { timeout 2 wget -q -O /dev/null "http://$1:${2:-8080}/" 2>/dev/null && echo yes || echo no; }'
    on() { script=$1; shift; docker run --rm "$@" web:1 sh -c "$get; $script"; }
    inside() { docker exec "$1" sh -c "$get; $2"; }
    of() { docker inspect -f "{{.NetworkSettings.Networks.$2}}" "$1"; }
    serving() { for _ in $(seq 100); do [ "$(inside "$1" 'get 127.0.0.1')" = yes ] && break; sleep 0.1; done; }
"#;

const CONTAINERS: &str = r#"
    docker load -q -i web.tar >/dev/null
    on 'grep -v ^127 /etc/hosts | grep -c node' --add-host node:host-gateway
    docker run -d --name db -e A=1 -p 8000-8010:8080 --mac-address 02:00:00:00:00:07 --link-local-ip 169.254.8.8 web:1 >/dev/null
    serving db; ip=$(of db bridge.IPAddress); gateway=$(of db bridge.Gateway)
    of db bridge.MacAddress; inside db 'cat /sys/class/net/eth0/address'
    on "get $ip; get sql; get $gateway 8000; get node 8000; get 169.254.8.8; ip route | grep -c 'via $gateway'; echo \$SQL_ENV_A" \
        --link db:sql --add-host node:host-gateway --link-local-ip 169.254.8.9 | xargs

    docker network create --subnet 172.27.0.0/29 --gateway 172.27.0.6 --aux-address router=172.27.0.1 app >/dev/null
    docker network inspect -f '{{range .IPAM.Config}}{{.Gateway}} {{.AuxiliaryAddresses}}{{end}}' app
    docker run -d --name box --hostname mail --network app --link db:sql web:1 >/dev/null; inside box 'hostname -i'
    inside box "get $ip"; docker network connect app db; inside box 'get sql; get db.app' | xargs; inside db 'get mail'
    docker network connect bridge box; inside box "get $ip"; docker network disconnect bridge db; inside box "get $ip"
    docker network disconnect app db; inside db 'ip route | grep -c default'

    option=com.docker.network.bridge
    docker network create -o $option.enable_icc=false -o $option.host_binding_ipv4=127.0.0.1 apart >/dev/null
    docker run -d --name one --network apart -p 8090:8080 web:1 >/dev/null; serving one; docker port one; on 'get one' --network apart

    docker swarm init >/dev/null; docker network create -d overlay --attachable --subnet 172.27.1.0/24 wide >/dev/null
    on 'hostname -i | cut -d . -f 1-3' --network wide

    docker network connect app db; docker rename box case; inside db 'get case; get box.app' | xargs
    docker rename db base; inside case 'get sql'; docker network disconnect bridge case
    docker network disconnect app base; docker network connect bridge base; on "get $gateway 8000"
    docker network disconnect bridge base; on "get $gateway 8000"
    docker run -d --name far --network wide web:1 >/dev/null; docker rename far near 2>&1 | grep -o 'stop it'
    docker stop -t 0 far >/dev/null; docker rename far near; docker start near
"#;

#[test]
fn containers_have_neighbours_names_and_a_gateway() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = nodes("neighbours", 1)?;
    let output = run(&lab, &format!("{PRELUDE}{CONTAINERS}"))?;
    let expected = "1\n02:00:00:00:00:07\n02:00:00:00:00:07\nyes yes yes yes yes 1 1\n\
        172.27.0.6 map[router:172.27.0.1]\n172.27.0.2\nno\nyes yes\nyes\nyes\nno\n0\n\
        8080/tcp -> 127.0.0.1:8090\nno\n172.27.1\nyes no\nyes\nyes\nno\nstop it\nnear\n";
    ensure!(output == expected, "{output}");
    lab.down()
}

#[test]
fn forwarding_rules_stay_while_iptables_drops_by_default() -> Result<()> {
    if !can_make_labs() || command::run("iptables-nft", &["--version"]).is_err() {
        return Ok(());
    }
    let mut lab = nodes("forward", 1)?;
    run(&lab, "docker load -q -i web.tar; docker run -d web:1")?;
    let namespace = lab.namespace("n1");
    let iptables = |arguments: &[&str]| command::run_inside(&namespace, "iptables-nft", arguments);
    let rules = || iptables(&["-S", "FORWARD"]).map(|it| it.matches("+ -j ACCEPT").count());
    for change in [&["-P", "FORWARD", "DROP"][..], &["-F", "FORWARD"]] {
        iptables(change)?;
        wait::until(Duration::from_secs(10), "netd adds its rules", || {
            rules().is_ok_and(|count| count == 2)
        })?;
    }
    // The flush may have hit the first pass, whose status stands until the second has ended.
    wait::until(
        Duration::from_secs(10),
        "no firewall is in the status",
        || {
            lab.netctl("n1", &["status"])
                .is_ok_and(|it| !it.contains("FORWARD"))
        },
    )?;
    lab.stop("n1")?;
    lab.clean("n1")?;
    ensure!(rules()? == 0, "rules are left");
    lab.down()
}
