use super::*;
use crate::kernel::testing::Namespace;
use crate::lower::settings::RESERVED_PORTS;

/// Runs `test` in a new namespace with its own record.
fn inside(test: impl FnOnce(&mut Record) + Send) {
    if !rustix::process::geteuid().is_root() {
        eprintln!("SKIPPED: needs root");
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    Namespace::new().enter(|| {
        sysctl::write(FORWARDING_V4, "0").unwrap();
        test(&mut Record::open(directory.path()).unwrap());
    });
}

fn value(key: &str) -> String {
    sysctl::read(key).unwrap().unwrap()
}

#[test]
fn foreign_port_reservations_are_preserved() {
    inside(|record| {
        sysctl::write(RESERVED_PORTS, "79,30001").unwrap();
        set(record, RESERVED_PORTS, "79-80,4789,30001").unwrap();
        sysctl::write(RESERVED_PORTS, "80,4789,5000,30001").unwrap();
        adopt_changes(record).unwrap();
        assert_eq!(record.node()[RESERVED_PORTS], "5000,30001");
        set(record, RESERVED_PORTS, "80-81,4789,5000,30001").unwrap();
        // Also for a change while no netd was running.
        sysctl::write(RESERVED_PORTS, "80-81,4789,30001").unwrap();
        restore(record, RESERVED_PORTS).unwrap();
        assert_eq!(value(RESERVED_PORTS), "30001");
        assert!(record.node().is_empty());
    });
}

#[test]
fn replaced_port_list_is_preserved() {
    inside(|record| {
        set(record, RESERVED_PORTS, "80,4789").unwrap();
        sysctl::write(RESERVED_PORTS, "80,7000").unwrap();
        restore(record, RESERVED_PORTS).unwrap();
        assert_eq!(value(RESERVED_PORTS), "80,7000");
    });
}

#[test]
fn forwarding_is_restored_with_dependent_settings() {
    const REDIRECTS: &str = "net/ipv4/conf/all/accept_redirects";
    const ONE: &str = "net/ipv4/conf/lo/forwarding";
    inside(|record| {
        sysctl::write(REDIRECTS, "0").unwrap();
        sysctl::write(ONE, "1").unwrap();
        set(record, FORWARDING_V4, "1").unwrap();
        set(record, FORWARDING_V4, "1").unwrap();
        restore(record, FORWARDING_V4).unwrap();
        let after = [FORWARDING_V4, REDIRECTS, ONE].map(value);
        assert_eq!(after, ["0", "0", "1"]);
    });
}

#[test]
fn changed_forwarding_setting_is_preserved() {
    inside(|record| {
        sysctl::write(FORWARDING_V4, "1").unwrap();
        set(record, FORWARDING_V4, "1").unwrap();
        sysctl::write(FORWARDING_V4, "0").unwrap();
        adopt_changes(record).unwrap();
        set(record, FORWARDING_V4, "1").unwrap();
        restore(record, FORWARDING_V4).unwrap();
        assert_eq!(value(FORWARDING_V4), "0");
    });
}
