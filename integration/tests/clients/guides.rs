//! The commands of the manual's guides. `guides/prelude.sh` says how a page marks its commands and their output.

#[test]
fn those_without_a_fault_work_in_one_cluster() -> anyhow::Result<()> {
    super::run("guides/all")
}

/// The guides that need a fault, or change their cluster. Each has a lab of its own.
mod long {
    macro_rules! guides {
        ($($test:ident $script:literal)*) => {
            $(#[test]
            fn $test() -> anyhow::Result<()> {
                crate::clients::run(concat!("guides/long/", $script))
            })*
        };
    }

    guides! {
        access "access"
        addresses "addresses"
        backups "backups"
        build "build"
        clusters "clusters"
        encryption "encryption"
        failed_backup "failed-backup"
        firewall "firewall"
        full_disk "full-disk"
        install "install"
        lost_node "lost-node"
        lost_quorum "lost-quorum"
        nodes "nodes"
        postgresql "postgresql"
        reboot "reboot"
        restore_cluster "restore-cluster"
        restore_volume "restore-volume"
        storage "storage"
        upgrade "upgrade"
        volumes "volumes"
    }
}
