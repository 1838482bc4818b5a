//! Containers that belong to a node, not to a service.

use std::fs;

use anyhow::{Context, Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{binaries, can_make_labs, command, image, wait};

use super::{REPLACED, all_answer, alone, busy, run_script, target};

/// A node without a cluster, with an image.
pub(super) fn node() -> Result<Lab> {
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("alone"), 1)
    })?;
    let archive = lab.file("web.tar");
    image::write("web:1", &archive)?;
    lab.netctl("n1", &["image", "load", &archive.to_string_lossy()])?;
    Ok(lab)
}

/// Why netctl refuses something.
fn refusal(lab: &Lab, args: &[&str]) -> Result<String> {
    let refused = lab.netctl("n1", args).err();
    let error = refused.with_context(|| format!("{args:?} is done"))?;
    Ok(format!("{error:#}"))
}

#[test]
fn no_request_fails_while_netd_restarts_and_the_node_founds_a_cluster() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let mut lab = node()?;
    let server = binaries::find("netd-lab")?.display().to_string();
    let run = ["run", "--detach", "--name=web", "--publish=8080:8080"];
    let options = ["--env=TASK=web", "--env=NODE=n1", "--volume=/:/host:ro"];
    let command = ["web:1", "chroot", "/host", &server, "serve"];
    let run = [&run[..], &options, &command].concat();
    lab.netctl("n1", &run)?;
    // Its server listens a moment after its start.
    all_answer(&lab)?;
    let clients = busy(&lab, "n1")?;
    lab.kill("n1")?;
    lab.start("n1")?;
    clients.wait_for_more(50)?;
    lab.netctl("n1", &["cluster", "init"])?;
    let create = [
        "service",
        "create",
        "--name=other",
        "--publish=8081:8080",
        "--image=web:1",
    ];
    lab.netctl("n1", &create)?;
    clients.wait_for_more(50)?;
    let report = clients.stop()?;
    ensure!(report.errors == 0, "{report:?}");

    // The node's own processes reach it, too.
    let url = format!(
        "http://{}/",
        target(&lab, "n1", integration::lab::Family::V6)?
    );
    for url in ["http://127.0.0.1:8080/", &url] {
        let page = command::run_inside(&lab.namespace("n1"), "curl", &["-sSm4", url])?;
        ensure!(page.contains("web"), "{url}: {page}");
    }
    let taken = refusal(&lab, &["run", "--publish=8081:80", "web:1", "true"])?;
    ensure!(taken.contains("port is already allocated"), "{taken}");
    lab.netctl("n1", &["cluster", "leave", "--force"])?;
    let page = format!(
        "http://{}/",
        target(&lab, "n1", integration::lab::Family::V4)?
    );
    command::run_inside(&lab.namespace("client"), "curl", &["-sSm4", &page])?;
    lab.netctl("n1", &["container", "rm", "--force", "web"])?;
    lab.down()
}

#[test]
fn containers_run_as_in_docker_and_leave_nothing() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = node()?;
    let output = run_script(
        &lab,
        "n1",
        r#"
        echo in | netctl run --rm -i web:1 cat
        netctl run --rm web:1 sh -c 'echo out; echo err >&2; exit 7' 2>/dev/null; echo $?
        netctl run --rm web:1 no-such-program 2>/dev/null; echo $?
        netctl run --rm -v data:/data web:1 sh -c 'echo kept > /data/x'
        netctl run --rm -v data:/data:ro -e A=1 -u 5:6 -w /www web:1 sh -c 'cat /data/x; echo $A $(id -u) $(id -g) $(pwd)'
        netctl run -d --name box web:1 sh -c 'echo started >> /log; cat /log; exec sleep 1000' >/dev/null
        echo to | netctl exec -i box sh -c 'read x; echo $x box'
        netctl container stop -t 0 box
        netctl container start box
        until netctl container logs box | grep -c started | grep -q 3; do sleep 0.1; done
        netctl container ls --format '{{.Name}} {{.State}}'
        netctl run -d --name again --restart on-failure:2 web:1 sh -c 'echo once; exit 1' >/dev/null
        netctl container wait again
        until [ "$(netctl container inspect --format '{{.State}} {{.Restarts}}' again)" = 'exited 2' ]; do sleep 0.1; done
        netctl container logs again | wc -l
        netctl network create --local app
        netctl run -d --name db --network name=app,alias=store web:1 >/dev/null
        netctl run --rm --network app web:1 sh -c 'wget -qO- http://db:8080/; wget -qO- http://store:8080/'
        netctl container top db --format '{{.Command}}'
        netctl container stats db --format '{{.Name}} {{.Pids}}'
        netctl network rm app 2>&1 | grep -o 'active endpoints'
        netctl container rm -f db
        netctl network rm app
        netctl container rm box 2>&1 | grep -o 'container is running'
        netctl container rm -f box
        netctl container prune | wc -l
        "#,
    )?;
    let expected = "in\nout\n7\n127\nkept\n1 5 6 /www\nto box\nbox\nbox\nbox running\n1\n3\n\
        app\nfrom an image\nfrom an image\nhttpd -f -p 8080 -h /www\ndb 1\nactive endpoints\ndb\napp\ncontainer is running\nbox\n1\n";
    ensure!(output == expected, "{output}");
    let state = lab.file("n1");
    let left = |name: &str| {
        let entries = fs::read_dir(state.join(name)).into_iter().flatten();
        entries.count()
    };
    wait::until(REPLACED, "nothing is left", || {
        left("containers") + left("standalone") == 0
    })?;
    let namespaces = fs::read_dir("/run/netns")?.flatten();
    let prefix = format!("{}-n1.", lab.name());
    let mut namespaces = namespaces.filter_map(|it| it.file_name().into_string().ok());
    ensure!(
        !namespaces.any(|name| name.starts_with(&prefix)),
        "a namespace is left"
    );
    lab.down()
}

#[test]
fn volumes_keep_data_until_they_are_removed() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = node()?;
    let output = run_script(
        &lab,
        "n1",
        r#"
        netctl volume create --label a=1 site
        netctl run --rm -v site:/www web:1 sh -c 'cat /www/index.html; echo more > /www/more'
        netctl run -d --name box -v site:/www web:1 >/dev/null
        netctl exec box cat /www/more
        netctl volume inspect --format '{{len .UsedBy}} {{.Labels.a}}' site
        netctl volume rm site 2>&1 | grep -o 'volume is in use'
        netctl container rm -f box
        netctl volume create -o type=tmpfs -o device=tmpfs memory
        netctl volume create -o type=nfs memory 2>&1 | grep -o 'with other options'
        netctl run -d --name user -v memory:/m web:1 >/dev/null
        netctl run --rm -v memory:/m web:1 sh -c 'grep " /m " /proc/mounts | cut -d" " -f1,3; echo 1 > /m/x'
        netctl run --rm -v memory:/m web:1 cat /m/x
        netctl container rm -f user >/dev/null
        netctl run --rm -v memory:/m web:1 ls /m
        netctl volume ls -q
        netctl volume prune 2>&1 | grep -o -- --all | head -1
        netctl volume prune --all
        netctl volume rm site 2>&1 | grep -o 'no such volume'
        "#,
    )?;
    let expected = "site\nfrom an image\nmore\n1 1\nvolume is in use\nbox\nmemory\nwith other options\ntmpfs tmpfs\n1\n\
        memory\nsite\n--all\nmemory\nsite\nno such volume\n";
    ensure!(output == expected, "{output}");
    let left = fs::read_dir(lab.file("n1").join("volumes"))?.count();
    ensure!(left == 0, "{left} directories of volumes");
    lab.down()
}

#[test]
fn files_and_settings_are_those_of_docker() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = node()?;
    let directory = lab.file("files");
    fs::create_dir(&directory)?;
    let script = format!("cd {}\n", directory.display())
        + r#"
        mkdir site; echo one > site/a; ln -s a site/link; chmod 640 site/a
        netctl run -d --name box -v data:/data --tmpfs /memory web:1 sleep 1000 >/dev/null
        netctl container cp site box:/data
        netctl container cp site/a box:/memory/new
        netctl exec box sh -c 'ln -s /data/site /short; cat /data/site/link /memory/new; stat -c %a /data/site/a'
        netctl container cp box:/short/ here; cat here/a
        netctl container cp box:/etc/hostname - | tar -t
        netctl container cp box:/none . 2>&1 | grep -o 'Could not find the file /none in container box'
        netctl container cp site box:/data/site/a 2>&1 | grep -o 'cannot copy a directory to a file'
        netctl container stop -t 0 box
        netctl container cp site/a box:/stopped
        netctl container cp box:/stopped back; cat back
        netctl container start box
        netctl exec box cat /stopped
        netctl container pause box
        netctl container ls --format '{{.State}}'
        netctl container pause box 2>&1 | grep -o 'already paused'
        netctl container unpause box
        netctl container pause box
        netctl container rm -f box
        netctl run --rm --privileged web:1 sh -c 'test -b /dev/loop0 -o -c /dev/kmsg && mount -t tmpfs none /www && echo all'
        netctl run --rm web:1 sh -c 'mount -t tmpfs none /www 2>/dev/null || echo no'
        netctl run --rm --device /dev/kmsg:/dev/log:r --shm-size 1m web:1 sh -c 'ls /dev/log; df -k /dev/shm | tail -1 | tr -s " " | cut -d" " -f2'
        netctl run --rm --security-opt no-new-privileges web:1 grep NoNewPrivs /proc/self/status
        netctl run -d --name quiet --log-driver none web:1 echo nothing >/dev/null
        netctl container wait quiet
        netctl container logs quiet | wc -l
        netctl run --log-driver none --log-opt max-size=1m web:1 true 2>&1 | grep -o "unknown log opt 'max-size' for none"
        netctl run -d --name small --log-opt max-size=1k --log-opt max-file=2 web:1 sh -c 'for i in $(seq 200); do echo line $i; sleep 0.001; done' >/dev/null
        netctl container wait small
        netctl container logs small | tail -1
        test "$(netctl container logs small | wc -l)" -lt 190 && echo rotated
        netctl container prune | wc -l
        "#;
    let output = run_script(&lab, "n1", &script)?;
    let expected = "one\none\n640\none\nhostname\nCould not find the file /none in container box\n\
        cannot copy a directory to a file\nbox\none\nbox\none\nbox\npaused\nalready paused\nbox\nbox\nbox\nall\nno\n\
        /dev/log\n1024\nNoNewPrivs:\t1\n0\n0\nunknown log opt 'max-size' for none\n0\nline 200\nrotated\n2\n";
    ensure!(output == expected, "{output}");
    lab.down()
}
