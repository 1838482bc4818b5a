//! `volume move`, `export`, `import` and `recover`, with full disks, lost files and bad archives.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration::lab::Lab;
use integration::{can_make_labs, image, wait};

use super::{
    HeldMove, LIMIT, WRITER, cluster, create_service, had_one_writer, netctl, refused, runs_on,
    start_writer, tree, wait_down, wait_error, writes_on,
};
use crate::cluster::{alone, run_in};

#[test]
fn last_good_copy_stays_through_moves_archives_and_recovery() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = cluster("volumes", 1)?;
    start_writer(&lab, "data", "n2")?;
    tree::create(&lab.volume_files("n2", "data").join("tree"))?;
    second_move_is_refused_and_the_first_is_cancelled(&lab).context("two moves")?;
    full_disk_fails_a_move(&lab).context("full disk")?;
    volume_leaves_a_full_disk_and_its_reader_follows(&lab).context("full source")?;
    move_keeps_attributes_and_silent_changes(&lab).context("move")?;
    task_thaws_when_netd_dies_during_an_export(&mut lab).context("killed export")?;
    bad_archives_change_nothing(&lab).context("bad archives")?;
    import_is_refused_after_a_move_but_not_a_removal(&lab).context("import and move")?;
    containers_beside_a_task_do_no_harm(&lab).context("containers")?;
    import_outlasts_slow_stops_and_netd(&mut lab).context("slow import")?;
    wiped_volume_is_restored_from_an_archive(&lab).context("wiped volume")?;
    node_that_is_down_keeps_its_volumes_until_recovery(&mut lab).context("lost node")?;
    prune_spares_what_tasks_have_written_after_a_leave(&lab).context("leave")?;
    lab.down()
}

fn prune_spares_what_tasks_have_written_after_a_leave(lab: &Lab) -> Result<()> {
    let options = "--mode global --constraint node.role==worker --stop-signal KILL --image web:1 --mount source=each,target=/data --mount target=/own";
    create_service(
        lab,
        "each",
        options,
        "echo 1 >/own/own; echo 1 >/data/row; exec sleep 1d",
    )?;
    runs_on(lab, "each", "n2")?;
    netctl(lab, "volume create each")?;
    refused(lab, "volume export each -o /dev/null", "name a node")?;
    let script = "export DOCKER_HOST=unix://$PWD/n2.sock
        soon test -s n2/volumes/each/_data/row
        netctl node update --availability drain n2 2>drain.log; grep -q 'files of volume each stay on n2' drain.log
        docker swarm leave --force; docker volume create spare
        docker volume prune --all --force; test -e n2/volumes/each/_data/row; test ! -e n2/volumes/spare
        test -e n2/volumes/each_own_*/_data/own";
    run_in(lab, script).map(drop)
}

fn second_move_is_refused_and_the_first_is_cancelled(lab: &Lab) -> Result<()> {
    let task = runs_on(lab, "data", "n2")?;
    let held = HeldMove::start(lab, "data", "n3")?;
    refused(lab, "volume move data n1", "is moving")?;
    netctl(lab, "volume move data n2")?;
    held.release(lab)?;
    writes_on(lab, "data", "n2")?;
    ensure!(runs_on(lab, "data", "n2")? == task, "the task was replaced");
    Ok(())
}

/// The volume has 4 MB from the move before.
fn full_disk_fails_a_move(lab: &Lab) -> Result<()> {
    let _disk = lab.mount_disk("n1", &["-t", "tmpfs", "-o", "size=1m", "small"])?;
    refused(lab, "volume move data n1", "space")?;
    run_in(
        lab,
        "tar -C n2/volumes/data/_data -cf ballast.tar ballast; not netctl volume import large --node n1 -i ballast.tar 2>large.log; grep -qi space large.log",
    )?;
    netctl(lab, "node update --availability pause n3")?;
    refused(
        lab,
        "node update --availability drain n2",
        "volume data of data stays on n2",
    )?;
    let shown = "netctl node ls --no-trunc | grep -q 'volume data cannot leave'
        netctl doctor | grep -q 'volume data cannot leave'
        netctl node update --availability active n2 n3";
    run_in(lab, shown)?;
    writes_on(lab, "data", "n2")
}

fn volume_leaves_a_full_disk_and_its_reader_follows(lab: &Lab) -> Result<()> {
    let _disk = lab.mount_disk("n1", &["-t", "tmpfs", "-o", "size=1m", "small"])?;
    lab.netctl("n1", &["volume", "create", "full"])?;
    let options = "--stop-signal KILL --image web:1 --mount source=full,target=/data";
    create_service(lab, "full", options, "exec sleep 1d")?;
    runs_on(lab, "full", "n1")?;
    let reader = format!("{options},readonly --mode global --env NODE={{{{.Node.Hostname}}}}");
    create_service(
        lab,
        "reader",
        &reader,
        "ls /data >/gate/$NODE.seen; exec sleep 1d",
    )?;
    let script = "soon test -e gate/n1.seen -a -e gate/n3.seen
        not dd if=/dev/zero of=n1/volumes/full/_data/filler bs=4k count=300
        netctl volume move full n3
        cmp n3/volumes/full/_data/filler n1/volumes/full*/_data/filler
        soon grep -q filler gate/n3.seen
        netctl service rm full reader
        soon netctl volume rm --node n3 full";
    run_in(lab, script).map(drop)
}

/// The reader takes nothing, and the volume is larger than all buffers on the way, so the export keeps the task paused.
fn task_thaws_when_netd_dies_during_an_export(lab: &mut Lab) -> Result<()> {
    let export = "head -c 48M /dev/urandom >n3/volumes/data/_data/large
        mkfifo pipe; (netctl volume export data >pipe &) >/dev/null 2>&1; exec 3<pipe
        is_paused() { netctl --socket n3.sock container ls --tasks | grep -qi paused; }; soon is_paused
        (sleep 20 <&3 & echo $! >reader) >/dev/null 2>&1";
    run_in(lab, export)?;
    lab.kill("n3")?;
    let rows = || fs::read(lab.file("gate/data.rows")).unwrap_or_default();
    let before = rows();
    wait::until(LIMIT, "the task writes without netd", || rows() != before)?;
    run_in(
        lab,
        "rm n3/volumes/data/_data/large; kill $(cat reader) || true",
    )?;
    lab.start("n3")?;
    writes_on(lab, "data", "n3")
}

fn move_keeps_attributes_and_silent_changes(lab: &Lab) -> Result<()> {
    let source = lab.volume_files("n2", "data").join("tree");
    let held = HeldMove::start(lab, "data", "n3")?;
    // A paused task gets its stop signal, too.
    run_in(
        lab,
        "export DOCKER_HOST=unix://$PWD/n2.sock; docker pause $(docker ps -q)",
    )?;
    held.finish_copying(lab)?;
    tree::change_silently(&source)?;
    let expected = tree::describe(&source)?;
    held.release(lab)?;
    writes_on(lab, "data", "n3")?;
    has_tree(lab, ("n3", "data"), &expected)?;
    has_tree(lab, ("n2", &old_copy(lab, "n2", "data")?), &expected)
}

fn bad_archives_change_nothing(lab: &Lab) -> Result<()> {
    let task = runs_on(lab, "data", "n3")?;
    let expected = tree::describe(&lab.volume_files("n3", "data").join("tree"))?;
    let script = "
        netctl volume export data >good.tar
        tar -tf good.tar | grep -q tree/private/page
        head -c 2000000 good.tar >truncated.tar
        head -c 10240 /dev/zero >zeros.tar
        mkdir craft; cd craft; echo text >file; ln -s $PWD link
        head -c 2048 /dev/zero >page; tar -cf - page file | head -c 2560 >../unfinished.tar
        tar -cPf ../parent.tar --transform 's|file|../escaped|' file
        tar -cf ../link.tar --transform 's|^file|link/escaped|' link file";
    run_in(lab, script)?;
    for archive in ["truncated", "zeros", "unfinished", "parent", "link"] {
        let file = lab.file(&format!("{archive}.tar"));
        refused(
            lab,
            &format!("volume import data -i {}", file.display()),
            "",
        )?;
    }
    let escaped = run_in(lab, "find n3/volumes craft -name escaped")?;
    ensure!(escaped.is_empty(), "{escaped}");
    writes_on(lab, "data", "n3")?;
    ensure!(runs_on(lab, "data", "n3")? == task, "the task was replaced");
    has_tree(lab, ("n3", "data"), &expected)
}

fn import_is_refused_after_a_move_but_not_a_removal(lab: &Lab) -> Result<()> {
    let script = "netctl volume create late
        netctl service create --name late --replicas 0 --mount src=late,dst=/data --image web:1
        mkfifo slow; $netctl volume import late <slow >import.log 2>&1 & importing=$!
        exec 3>slow; head -c 1000000 good.tar >&3
        has_begun() { ls n1/volumes/.import/*/_data; }; soon has_begun
        netctl volume move late n2; tail -c +1000001 good.tar >&3; exec 3>&-
        not wait $importing; grep -q 'repeat the command' import.log
        netctl volume create --label netd.scope=node own; netctl --socket n3.sock volume create --label netd.scope=node late
        not netctl volume move late n3 2>move.log; grep -q 'of its own' move.log
        docker run -d --rm --name once -v own:/own web:1 sleep 1d
        not netctl volume import own -i good.tar; docker kill once
        netctl service rm late
        netctl volume create anew; netctl service create --name anew --replicas 0 --mount src=anew,dst=/data --image web:1
        soon test -e n1/volumes/anew/copy.json
        docker volume rm anew
        { head -c 1000000 good.tar; soon not test -e n1/volumes/anew/copy.json; tail -c +1000001 good.tar; } | netctl volume import anew
        netctl service rm anew; netctl volume rm anew";
    run_in(lab, script).map(drop)
}

fn containers_beside_a_task_do_no_harm(lab: &Lab) -> Result<()> {
    image::write_with_volume("db:1", &lab.file("db.tar"), Path::new(""), "/db")?;
    let script = r#"not netctl --socket n3.sock cluster leave 2>leave.log; grep -q 'volumes of this node (data)' leave.log
        netctl image load db.tar
        docker run -d --name old --stop-signal KILL -v kept:/kept db:1 sleep 1d
        docker run -d --name other --stop-signal KILL -v kept:/kept db:1 sleep 2d
        netctl service create -d --name new --stop-signal KILL --restart-delay 200ms --update-monitor 10ms --mount src=kept,dst=/kept --image db:1 sleep 1d
        says() { netctl service ps --no-trunc --format json new | grep -q "$1"; }; soon says 'runs the same program on volume kept'
        docker stop old; soon says 'beside container'; not docker start old
        netctl service update --label-add netd.writers=many new; soon docker start old; docker rm -f old other
        task=$(docker ps -q --filter name=new.1); docker exec $task touch /db/row
        docker run --rm --volumes-from $task:ro db:1 test -e /db/row
        head -c 48M /dev/urandom >n1/volumes/kept/_data/large
        mkfifo stalled; $netctl volume export kept >stalled & exporting=$!; exec 3<stalled
        is_paused() { netctl container ls --tasks | grep -qi paused; }; soon is_paused
        not flock locked.tar.part $netctl volume export kept -o locked.tar 2>lock.log; grep -q 'another export' lock.log
        netctl service scale new=0; cat <&3 >/dev/null; not wait $exporting
        netctl service rm new; soon netctl volume rm kept
        docker run --rm -v kept:/kept db:1 mkdir /kept/sub
        netctl run -d --name part --mount src=kept,dst=/kept,volume-subpath=sub db:1 sleep 1d
        not netctl volume import kept -i good.tar 2>part.log; cat part.log >&2; grep -q 'lacks sub' part.log; docker rm -f part
        docker run -d --name bound --stop-signal KILL -v $(docker volume inspect -f '{{.Mountpoint}}' kept):/kept db:1 sleep 1d
        not netctl volume rm kept; docker rm -f bound
        docker run -d --rm --name first --stop-signal KILL db:1 sh -c 'touch /db/first; exec sleep 1d'; docker run --name second db:1 touch /db/second
        for name in first second; do
            soon test -e n1/volumes/*/_data/$name; volume=$(echo n1/volumes/*/_data/$name | cut -d/ -f3)
            netctl service create --name $name --replicas 0 --mount src=$volume,dst=/db --image db:1; soon test -e n1/volumes/$volume/copy.json
            docker rm -fv $name; netctl service rm $name; test -e n1/volumes/$volume/_data/$name
        done
        netctl run --name once db:1 touch /db/once; netctl container rm once; ls n1/volumes/*/_data/once"#;
    run_in(lab, script).map(drop)
}

/// A task without restarts waits for a container that stops slowly. netd is killed during the second import.
fn import_outlasts_slow_stops_and_netd(lab: &mut Lab) -> Result<()> {
    let script = r#"mkdir small; touch small/row; tar -C small -cf small.tar row
        slow='trap "touch /gate/stops; while [ -e /gate/slow ]; do sleep 0.1; done; exit" TERM; sleep 1d & wait'
        for name in a b; do
            netctl service create --name slow-$name --label netd.writers=many --restart-condition none --update-monitor 10ms --constraint node.hostname==n3 \
                --mount src=slow,dst=/data --mount type=bind,src=$PWD/gate,dst=/gate --image web:1 sh -c "[ -e /data/row ] && touch /gate/$name; trap 'mkdir /gate/one || sleep 6; exit' TERM; sleep 1d & wait"
        done
        netctl volume import slow -i small.tar; soon test -e gate/a -a -e gate/b; netctl service rm slow-a slow-b
        export DOCKER_HOST=unix://$PWD/n3.sock
        docker run -d --name left -v left:/data -v $PWD/gate:/gate web:1 sh -c "$slow"; touch gate/slow
        (netctl --socket n3.sock volume import left -i small.tar &) >/dev/null 2>&1; soon test -e gate/stops
        docker inspect -f '{{.State.StartedAt}}' left >started"#;
    run_in(lab, script)?;
    lab.kill("n3")?;
    fs::remove_file(lab.file("gate/slow"))?;
    lab.start("n3")?;
    let script = r#"export DOCKER_HOST=unix://$PWD/n3.sock
        is_back() { test "$(docker inspect -f '{{.State.StartedAt}}' left)" != "$(cat started)" && docker exec left true; }
        soon is_back; docker rm -f left"#;
    run_in(lab, script).map(drop)
}

fn wiped_volume_is_restored_from_an_archive(lab: &Lab) -> Result<()> {
    let expected = tree::describe(&lab.volume_files("n3", "data").join("tree"))?;
    refused(lab, "volume recover data n1 --empty", "has files on n3")?;
    fs::rename(lab.volume_files("n3", "data"), lab.file("wiped"))?;
    run_in(lab, "not netctl --socket n3.sock volume create data")?;
    netctl(lab, "service update --detach --force data")?;
    wait_error(lab, "data", "is missing on this node")?;
    refused(lab, "volume recover data n1", "--empty")?;
    netctl(lab, "volume recover data n1 --empty")?;
    fs::remove_file(lab.file("gate/data.rows"))?;
    writes_on(lab, "data", "n1")?;

    let task = runs_on(lab, "data", "n1")?;
    run_in(lab, "netctl volume import data <good.tar")?;
    has_tree(lab, ("n1", "data"), &expected)?;
    let earlier = lab.volume_files("n1", &old_copy(lab, "n1", "data")?);
    ensure!(earlier.join("rows").exists(), "the earlier files are gone");
    wait::until(LIMIT, "a new task runs", || {
        runs_on(lab, "data", "n1").is_ok_and(|it| it != task)
    })?;
    had_one_writer(lab)
}

/// n2 has a volume of its own, `notes`, and the writer of a volume on shared storage.
fn node_that_is_down_keeps_its_volumes_until_recovery(lab: &mut Lab) -> Result<()> {
    lab.netctl("n2", &["volume", "create", "early"])?;
    run_in(lab, "docker create --name helper -v notes:/notes web:1")?;
    lab.netctl("n2", &["volume", "create", "notes"])?;
    fs::write(lab.volume_files("n2", "notes").join("note"), "1")?;
    let options = "--mount source=notes,target=/data --stop-signal KILL --image web:1";
    create_service(lab, "notes", options, "touch /data/note; exec sleep 1d")?;
    fs::create_dir(lab.file("storage"))?;
    let share = format!(
        "--image web:1 --mount source=share,target=/data,volume-opt=type=none,volume-opt=o=bind,\
         volume-opt=device={},volume-label=netd.scope=shared --constraint node.hostname",
        lab.file("storage").display()
    );
    create_service(lab, "share", &format!("{share}==n2"), WRITER)?;
    runs_on(lab, "notes", "n2")?;
    runs_on(lab, "share", "n2")?;
    lab.netctl("n3", &["volume", "create", "notes"])?;
    run_in(
        lab,
        "is_known() { rm -f state; netctl cluster backup state; grep -q '\"early\"' state; }; soon is_known",
    )?;
    lab.kill("n2")?;
    netctl(lab, "service rm share")?;
    create_service(lab, "share", &format!("{share}==n3"), WRITER)?;
    wait_down(lab, "n2")?;
    wait_error(lab, "share", "may still be written on n2")?;
    create_service(
        lab,
        "early",
        "--mount source=early,target=/data --image web:1",
        "true",
    )?;
    wait_error(lab, "early", "volume data is on n2")?;
    netctl(lab, "service rm early")?;
    run_in(
        lab,
        "not docker cp helper:/notes copied 2>cp.log; grep -q 'is on n2' cp.log; docker rm helper",
    )?;
    refused(lab, "node rm n2", "notes")?;
    refused(lab, "volume recover notes n3", "has no files")?;
    netctl(lab, "volume recover notes n3 --empty")?;
    let import = format!(
        "volume import share --node n1 -i {}",
        lab.file("good.tar").display()
    );
    refused(lab, &import, "is a mount")?;
    run_in(
        lab,
        "not docker run --rm -v share:/data web:1 true 2>share.log; grep -q 'on a device' share.log",
    )?;

    lab.start("n2")?;
    runs_on(lab, "share", "n3")?;
    runs_on(lab, "notes", "n3")?;
    ensure!(lab.owner("notes")? == "n3");
    wait::until(LIMIT, "n2 runs no task", || {
        let tasks = lab.netctl("n2", &["container", "ls", "--tasks", "--quiet"]);
        tasks.is_ok_and(|it| it.is_empty())
    })?;
    let old = old_copy(lab, "n2", "notes")?;
    lab.netctl("n2", &["volume", "prune", "--all"])?;
    ensure!(
        lab.volume_files("n2", &old).join("note").exists(),
        "n2 has deleted its copy"
    );
    had_one_writer(lab)
}

fn has_tree(lab: &Lab, (node, volume): (&str, &str), expected: &[String]) -> Result<()> {
    let found = tree::describe(&lab.volume_files(node, volume).join("tree"))?;
    ensure!(
        found == expected,
        "{volume} on {node}: {found:#?}, not {expected:#?}"
    );
    Ok(())
}

/// Name of the copy of a volume that a node has set aside.
fn old_copy(lab: &Lab, node: &str, volume: &str) -> Result<String> {
    let prefix = format!("{volume}.old-");
    wait::some(LIMIT, &format!("{node} lists {prefix}…"), || {
        let volumes = lab.volumes().ok()?;
        let of_node = volumes.iter().filter(|it| it["Node"] == node);
        let mut names = of_node.filter_map(|it| it["Name"].as_str());
        names.find(|it| it.starts_with(&prefix)).map(str::to_owned)
    })
}
