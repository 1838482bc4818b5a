//! Images as people have them, health checks, and a runtime with a kernel of its own.

use std::path::Path;

use anyhow::{Result, ensure};
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, image};

use super::{alone, node_with, run_in, shared_node};

#[test]
fn compressed_archives_and_many_layers_run() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = node_with("layers", &[])?;
    let script = r#"
        for compress in gzip 'xz -1' 'busybox bzip2'; do
            netctl image rm web:1 >/dev/null
            $compress <web.tar >packed
            netctl image load packed >/dev/null
        done
        mkdir many && cd many && tar xf ../web.tar
        for i in $(seq 127); do
            echo $i | tee last >file-$i
            tar cf $i.tar last file-$i
            sed -i "s/]}]/, \"$i.tar\"]}]/" manifest.json
            sed -i "s/]}}/, \"sha256:$(sha256sum <$i.tar | cut -c-64)\"]}}/" config.json
        done
        tar cf ../many.tar *.json *.tar
        netctl image load ../many.tar >/dev/null
        netctl run --rm --mount 'target=/www,"volume-opt=o=size=1m,mode=755",volume-opt=type=tmpfs,source=www' \
            web:1 sh -c 'ls /file-* | wc -l; cat /last /www/index.html'
        netctl volume rm www >/dev/null
        "#;
    let output = run_in(&lab, script)?;
    ensure!(output == "127\n127\nfrom an image\n", "{output}");
    lab.down()
}

#[test]
fn an_image_without_a_registry_is_kept_on_two_nodes() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = Lab::started(Spec {
        mode: Mode::Cluster { managers: 1 },
        ..Spec::new(&Spec::unique_name("copies"), 3)
    })?;
    image::write("web:1", &lab.file("web.tar"))?;
    let [n2, n3] = ["n2", "n3"].map(|node| lab.socket(node).display().to_string());
    let script = r#"
        has() { netctl --socket $1 image ls | grep -q web; }
        has_after_prune() { netctl --socket $1 image prune --all >&2 || return 0; has $1; }
        netctl image load web.tar >&2
        netctl node update --availability drain n3 >&2
        netctl service create --name web --replicas 0 --image web:1 >&2
        soon has $n2
        has_after_prune $n2
        not has $n3

        # Only the previous specification names the image, and it has no name on the manager.
        netctl service update --detach --image localhost:1/other@sha256:$(printf %064d 0) web >&2
        netctl image rm web:1 >&2
        netctl --socket $n2 cluster leave >&2
        netctl node rm --force n2 >&2
        soon has $n3
        has_after_prune $n3
        not has_after_prune $n2

        netctl service rm web >&2
        soon not has_after_prune $n3
        "#;
    run_in(&lab, &format!("n2={n2} n3={n3}\n{script}"))?;
    lab.down()
}

#[test]
fn only_a_healthy_container_is_a_backend() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = shared_node()?;
    let script = r#"
        answers() { ip netns exec $CLIENT curl -sfm1 http://$NODE:8081/; }
        netctl service create --detach --name checked --publish 8081:8080 --restart-condition none --image web:1 \
            --health-cmd 'test -e /well' --health-interval 200ms --health-retries 1 --health-start-period 60s >/dev/null
        soon netctl exec checked.1 nc 127.0.0.1 8080 -e true
        not answers
        netctl exec checked.1 touch /well
        soon answers
        netctl exec checked.1 rm /well
        soon not answers >/dev/null
        "#;
    ensure!(run_in(&lab, script)? == "from an image\n");
    lab.release()
}

#[test]
fn gvisor_has_published_ports_names_and_vips() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    if !Path::new("/usr/bin/runsc").exists() {
        integration::report_skip("needs the package runsc");
        return Ok(());
    }
    let _alone = alone();
    let lab = node_with("gvisor", &["--oci-runtime=runsc"])?;
    let script = r#"
        netctl network create app >/dev/null
        netctl service create --name web --network app --publish 8080:8080 --image web:1 >/dev/null
        soon ip netns exec $CLIENT curl -sfm1 http://$NODE:8080/
        netctl exec web.1 sh -c 'dmesg | grep -o gVisor'
        # nc polls before it reads: releases of gVisor before February 2023 fail a read that would block.
        netctl exec web.1 sh -c '(printf "GET / HTTP/1.0\r\n\r\n"; sleep 1) | nc web 8080 | tail -n 1'
        "#;
    let output = run_in(&lab, script)?;
    ensure!(
        output == "from an image\ngVisor\nfrom an image\n",
        "{output}"
    );
    lab.down()
}

/// The image has the package's files, and the host's copies of the libraries that it needs.
#[test]
fn nginx_serves_reloads_and_logs() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let _alone = alone();
    let lab = shared_node()?;
    let script = r#"
        mkdir -p root/run root/var/log/nginx root/var/lib/nginx root/etc
        tar -hc /usr/sbin/nginx /etc/nginx/nginx.conf /etc/nginx/mime.types $(ldd /usr/sbin/nginx | grep -o '/[^ ]*') | tar -xC root
        echo www-data:x:33:33::/: >root/etc/passwd; echo www-data:x:33: >root/etc/group
        ln -s /dev/stdout root/var/log/nginx/access.log; ln -s /dev/stderr root/var/log/nginx/error.log
        tar -cC root . | netctl image import --change 'CMD ["nginx", "-g", "daemon off;"]' --change 'STOPSIGNAL SIGQUIT' - site:1 >&2
        echo 'server { listen 80; return 200 $remote_addr; }' | netctl config create site - >&2
        netctl service create --name web --replicas 2 --publish 8080:80 --limit-memory 64m \
            --config source=site,target=/etc/nginx/conf.d/site.conf --image site:1 >&2
        soon netctl exec web.1 nginx -s reload
        soon ip netns exec $CLIENT curl -sfm1 http://$NODE:8080/page
        is_logged() { netctl service logs web | grep -q 'GET /page'; }
        soon is_logged
        "#;
    let output = run_in(&lab, script)?;
    ensure!(output == lab.underlay().client()[0].to_string(), "{output}");
    lab.release()
}
