//! Ports in host mode that two services want.

use anyhow::Result;
use integration::can_make_labs;
use integration::lab::{Lab, Mode, Spec};

use super::run_in;

#[test]
fn a_service_serves_while_it_waits_for_the_port_of_another() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("contest"), 1)
    })?;
    lab.serve_web(1, &["--update-order=start-first"])?;
    let script = r#"
        answers() { ip netns exec $CLIENT timeout 10 bash -c "</dev/tcp/$NODE/$1"; }
        netctl service create --on-host --name holder --publish mode=host,published=9100,target=80 sleep 600
        netctl service update -d --publish-add mode=host,published=9100,target=8080 web
        soon sh -c '$netctl service ps --no-trunc web | grep "already in use"'
        sleep 1; answers 8080; not answers 9100
        netctl service rm holder; soon answers 9100
        netctl service rollback web; answers 8080; soon not answers 9100
        "#;
    run_in(&lab, script)?;
    lab.down()
}
