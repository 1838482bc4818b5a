//! Files stay in sight when mounts, images and the cluster around an image's `VOLUME` change.

use std::path::Path;

use anyhow::{Context, Result};
use integration::{can_make_labs, image};

use crate::cluster::{alone, node_with, run_in};

/// `create NAME OPTION…` starts a service, `task NAME` prints its container, and `inside NAME COMMAND…` runs there.
const PRELUDE: &str = r#"
    create() { netctl service create --stop-signal KILL --update-monitor 10ms --rollback-monitor 10ms --name "$@" sleep 1d; }
    task() { docker ps -q --filter label=com.docker.swarm.service.name=$1; }
    inside() { id=$(task $1); shift; docker exec $id "$@"; }
"#;

const OUTER: &str = r"
    netctl image load db.tar
    create db --mount src=data,dst=/data --image db:1; inside db touch /data/db/row
    netctl service update --mount-rm /data db; netctl service rollback db
    inside db test -e /data/db/row
    docker run --rm --volumes-from $(task db):ro web:1 test -e /data/db/row
    mkdir -p bound/db; touch bound/db/row
    create bound --mount type=bind,src=$PWD/bound,dst=/data --image db:1; inside bound test -e /data/db/row
    docker run --rm -v fresh:/data db:1 true 2>&1 | grep -q 'no part of volume fresh'
";

const ARCHIVES: &str = r"
    netctl service scale db=0
    install -m 600 /dev/null backup.tar; ln -s backup.tar latest.tar
    netctl volume export data -o latest.tar; not netctl volume export misspelt -o latest.tar
    test $(stat -c %a backup.tar) = 600
    netctl volume import data -i backup.tar
    docker run --rm -v data:/data db:1 test -e /data/db/row
    netctl service rm db bound
    docker create --name alias -v /var/lib/docker/volumes/data/_data:/data web:1; not netctl volume rm data; docker rm alias
    create once --restart-condition none --mount src=data,dst=/data --image web:1; docker kill $(task once)
    has_failed() { netctl service ps once | grep failed; }; soon has_failed
    netctl volume import data -i backup.tar 2>&1 | grep -q 'once has ended for good'; netctl service rm once
";

const BLANK_DISK: &str = r"
    netctl volume create disk; disk=n1/volumes/disk/_data
    mount -t tmpfs first $disk; trap 'umount $disk' EXIT
    create disk --mount src=disk,dst=/data --image web:1; inside disk touch /data/row
    soon test -e n1/volumes/disk/copy.json; netctl service scale disk=0
    umount $disk; mount -t tmpfs second $disk
    is_missing() { netctl volume export disk -o disk.tar 2>&1 | grep -q 'is missing'; }; soon is_missing
    touch $disk/row; netctl volume export disk -o disk.tar; netctl service rm disk
";

const GLOBAL: &str = r"
    netctl cluster backup state
    create each --mode global --mount src=each,dst=/each --image db:1; inside each touch /data/db/row /each/row
    netctl service update --force each; inside each test -e /data/db/row
    netctl cluster leave --force; netctl cluster restore state; soon netctl service ls
    docker volume prune --all --force
    test ! -e n1/volumes/fresh; ls n1/volumes/each/_data/row n1/volumes/each_*/_data/row
";

#[test]
fn files_at_the_volume_of_an_image_stay_in_sight() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = node_with("layouts", &[])?;
    image::write_with_volume("db:1", &lab.file("db.tar"), Path::new(""), "/data/db")?;
    let run = |script| run_in(&lab, &format!("{PRELUDE}{script}"));
    run(OUTER).context("a mount above")?;
    run(ARCHIVES).context("archives")?;
    run(BLANK_DISK).context("a blank disk")?;
    run(GLOBAL).context("a global service")?;
    lab.down()
}
