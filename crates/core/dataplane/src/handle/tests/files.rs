//! The `resolv.conf` files for `ip netns exec` are optional.

use std::path::{Path, PathBuf};

use super::in_recycled_node;
use super::{desired, settings};
use crate::desired::{Desired, Resolver};
use crate::kernel::testing::{Namespace, run};
use crate::{Dataplane, ProblemCode};

const FILE: &str = "/etc/netns/web-1/resolv.conf";

/// One task with a name server and a named namespace.
fn named(task: &Namespace) -> Desired {
    let mut desired = desired(&[task]);
    let resolver = Resolver { udp: 53, tcp: 53 };
    let namespace = PathBuf::from("/run/netns/web-1");
    desired.resolvers.insert(namespace, resolver);
    desired
}

#[test]
fn unwritable_resolv_conf_is_not_fatal() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let mut dataplane = Dataplane::open(settings(&directory)).await.unwrap();
        run("mount -o remount,ro /etc/netns");
        let mut desired = named(&task);
        dataplane.apply(&desired).await.unwrap();
        let problems = dataplane.reader().status().problems;
        assert!(problems[0].message.contains(FILE), "{problems:?}");

        // An edit does not check files.
        assert_eq!(dataplane.audit(&desired).await.unwrap().repaired.len(), 0);
        desired.backends.get_mut(&1).unwrap().weight = 3;
        assert!(!dataplane.apply(&desired).await.unwrap().audited);
    });
}

#[test]
fn resolv_conf_is_removed_without_socket_hooks() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let task = Namespace::new();
        let settings = settings(&directory);
        let mut dataplane = Dataplane::open(settings.clone()).await.unwrap();
        dataplane.apply(&named(&task)).await.unwrap();
        assert!(Path::new(FILE).exists());

        let pins = dataplane.names.pins(&settings.bpffs);
        run(&format!("rm -r {}/sockets", pins.display()));
        run("umount -l /sys/fs/cgroup");
        for _ in 0..2 {
            dataplane.audit(&named(&task)).await.unwrap();
            let problems = dataplane.reader().status().problems;
            assert_eq!(problems[0].code, ProblemCode::SocketHooks, "{problems:?}");
            assert!(!Path::new(FILE).exists());
        }
    });
}

#[test]
fn temporary_files_of_a_killed_process_are_removed() {
    in_recycled_node("192.0.2.1/24", |directory| async move {
        let settings = settings(&directory);
        let mut dataplane = Dataplane::open(settings.clone()).await.unwrap();
        std::fs::create_dir_all("/etc/netns/web-1").unwrap();
        std::fs::write(format!("{FILE}.netd-{}", settings.instance), "").unwrap();
        std::fs::write(format!("{FILE}.netd-another"), "").unwrap();
        dataplane.apply(&desired(&[])).await.unwrap();
        let left = run("ls /etc/netns/web-1");
        assert_eq!(left.trim(), "resolv.conf.netd-another");
    });
}
