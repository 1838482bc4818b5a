//! Writes that need the confirmations of some members only.

use std::time::Duration;

use super::SECOND;
use super::net::{Net, name};
use crate::{Confirmers, Effect};

/// `a` writes. `b` is on the network `app`, `c` on `db`, and `d` on neither and outside the mesh.
fn net() -> Net {
    let mut net = Net::new(&["a", "b", "c", "d"]);
    net.write("b", &[("network/app", "1")]);
    net.write("c", &[("network/db", "1")]);
    net.write("d", &[("no-mesh", "1")]);
    net.run(SECOND);
    net.sent.clear();
    net
}

fn on(network: &str) -> Confirmers {
    Confirmers::with([format!("network/{network}")])
}

/// The number of needed members, the missing ones and the time of each write that has ended.
fn ended(net: &Net) -> Vec<(usize, Vec<String>, Duration)> {
    let end = |effect: &Effect| {
        let Effect::Acknowledged {
            members,
            missing,
            after,
            ..
        } = effect
        else {
            return None;
        };
        let missing = missing.iter().map(ToString::to_string);
        Some((*members, missing.collect(), *after))
    };
    net.effects.iter().filter_map(end).collect()
}

#[test]
fn only_the_needed_members_confirm() {
    let mesh = || Confirmers::without("no-mesh".to_owned());
    let cases: [(_, &[&str]); 6] = [
        (on("app"), &["b"]),
        (on("app").or(&on("db")), &["b", "c"]),
        (on("other"), &[]),
        (mesh(), &["b", "c"]),
        (mesh().or(&Confirmers::All), &["b", "c", "d"]),
        (on("db"), &["c"]),
    ];
    let mut net = net();
    for (version, (confirmers, expected)) in cases.into_iter().enumerate() {
        net.write_and_ask_some("a", &[("web", &version.to_string())], confirmers);
        net.run(3 * SECOND);
        assert_eq!(net.confirming(), expected, "{version}");
        assert_eq!(ended(&net), [(expected.len(), Vec::new(), Duration::ZERO)]);
        net.sent.clear();
        net.effects.clear();
    }
    let tables = net.node("b").snapshot();
    let keys: Vec<_> = tables[&name("a")].entries().map(|(key, ..)| key).collect();
    assert_eq!(keys, ["web"]);
}

#[test]
fn the_tables_of_each_moment_decide_who_is_needed() {
    let mut net = net();
    net.deaf.insert(name("b"));
    net.write_and_ask_some("a", &[("web", "1")], on("app"));
    net.write("c", &[("network/app", "1")]);
    net.run(SECOND / 20);
    net.write("b", &[("network/app", "")]);
    net.run(3 * SECOND);
    // `c` had the change before it was needed, and confirms on request.
    assert_eq!(ended(&net), [(1, Vec::new(), Duration::from_millis(150))]);
    assert_eq!(net.confirming(), ["c"]);
}

#[test]
fn a_member_with_an_unknown_table_is_needed() {
    let mut net = net();
    let now = net.now;
    net.node("a").member_up(name("e"), now);
    net.write_and_ask_some("a", &[("web", "1")], on("app"));
    net.run(3 * SECOND);
    assert_eq!(ended(&net), [(2, vec!["e".to_owned()], 2 * SECOND)]);
}

#[test]
fn a_selection_that_is_too_long_to_publish_still_decides_the_wait() {
    let mut net = net();
    net.deaf.insert(name("d"));
    let many = Confirmers::with((0..100).map(|number| format!("network/{number}")));
    net.write_and_ask_some("a", &[("web", "1")], many.or(&on("app")));
    assert_eq!(ended(&net), [(1, Vec::new(), Duration::ZERO)]);
    assert_eq!(net.confirming(), ["b", "c"]);
}
