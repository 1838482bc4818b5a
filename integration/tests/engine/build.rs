//! `docker build` without BuildKit.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::lab::{Family, Lab, Mode, Spec};
use integration::{can_make_labs, command, image, report_skip, wait};

use crate::dns::upstream::with_upstream;
use crate::docker::{nodes, run};

#[test]
fn images_are_built_from_those_of_the_node() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    if command::run("buildah", &["--version"]).is_err() {
        report_skip("needs buildah");
        return Ok(());
    }
    let mut spec = Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("build"), 1)
    };
    let resolver = SocketAddr::from(([127, 0, 0, 1], 5353));
    spec.node_args
        .insert("n1".to_owned(), vec![format!("--dns={resolver}")]);
    let mut lab = Lab::started(spec)?;
    image::write("web:1", &lab.file("web.tar"))?;
    let script = r#"
        export DOCKER_BUILDKIT=0; docker load -q -i web.tar >/dev/null
        mkdir context; echo one >context/a; echo two >context/b; echo b >context/.dockerignore
        printf '%s\n' 'ARG BASE=missing' 'FROM $BASE AS first' 'ARG WORD' 'RUN echo "$WORD" >/word; grep -w db /etc/hosts >/host' \
            'FROM web:1 AS second' 'COPY --from=first /word /host /' 'COPY --from=web:1 /www/index.html /page' 'COPY . /context' \
            'HEALTHCHECK CMD true' 'FROM localhost:1/unused' >context/Other
        docker build -f context/Other -t app:1 -t app --target second --build-arg BASE=web:1 --build-arg 'WORD=--x, $(y)' \
            --label a=b --add-host db:192.0.2.1 --cache-from web:1 --memory 64m context 2>&1 |
            grep -o -e 'cachefrom has no effect' -e 'FROM web:1 AS first' -e 'Successfully built' -e 'tagged.*'
        docker run --rm app sh -c 'cat /word /page; echo $(cat /host) /context/*'
        docker inspect -f '{{.Config.Labels.a}} {{.Config.Cmd}}' app:1
        id=$(printf 'FROM web:1\nRUN ls /sys/class/net >/nets\n' | docker build -q --network none - 2>/dev/null); docker run --rm $id cat /nets
        random() { printf 'FROM web:1\nRUN cat /proc/sys/kernel/random/uuid >/id\n' | docker build -q "$@" - 2>/dev/null; }
        test "$({ random; printf 'FROM web:1\nRUN false\n' | docker build --no-cache - >out 2>&1 || random; random --no-cache; random; } | uniq -c | awk '{printf $1}')" = 22 || echo 'the cache is lost or old'
        id=$(printf 'FROM web:1\nENV A=env\nARG A=arg\nRUN echo $A >/a\n' | docker build -q - 2>/dev/null)
        test "$(docker run --rm $id sh -c 'echo $(cat /a) $A')" = 'arg env' || echo 'ARG does not follow ENV'
        printf 'FROM web:1\nRUN exit 3\n' | docker build - >out 2>&1 || tail -1 out | grep -o 'non-zero code: 3'
        echo 'FROM oci:/' | docker build - 2>&1 | grep -o 'invalid reference format'
        post() { tar -C context -cz . | curl -s --unix-socket n1.sock --data-binary @- "$@"; }
        post 'http://localhost/build?dockerfile=../../../../../etc/passwd' | grep -o 'Cannot locate specified Dockerfile'
        printf 'FROM web:1\nRUN exec sleep 7%s\n' $$ >context/Dockerfile; runs() { pgrep -xf "sleep 7$$" >/dev/null; }
        soon() { for i in $(seq 300); do eval "$1" && return; sleep 0.1; done; echo "not $1"; }
        tar -C context -cf context.tar .; curl -s --unix-socket n1.sock --data-binary @context.tar 'http://localhost/build?version=2' >out &
        soon runs; kill $!; soon '! runs'
        soon 'docker builder prune -f | grep -q buildah'; ls "$(docker info -f '{{.DockerRootDir}}')/build"
        "#;
    let output = run(&lab, script)?;
    let expected = "cachefrom has no effect\nFROM web:1 AS first\nSuccessfully built\ntagged app:1\ntagged app:latest\n\
        --x, $(y)\nfrom an image\n192.0.2.1 db /context/Other /context/a\nb [httpd -f -p 8080 -h /www]\nlo\nnon-zero code: 3\n\
        invalid reference format\nCannot locate specified Dockerfile\n";
    ensure!(output == expected, "{output}");
    with_upstream(&lab.namespace("n1"), resolver, |_| check_networks(&lab))?;
    check_crash(&mut lab)?;
    lab.down()
}

/// The node has a web server and its resolver on loopback, and the client a web server.
fn check_networks(lab: &Lab) -> Result<()> {
    let (node, client) = (lab.namespace("n1"), lab.namespace("client"));
    let outside = Family::V4
        .of(&lab.underlay().client())
        .context("an address")?;
    let script = format!(
        r#"
        export DOCKER_BUILDKIT=0; mkdir www; echo answers >www/index.html
        serve() {{ net=$1; shift; nsenter --net=/run/netns/$net busybox "$@" >/dev/null 2>&1 & servers="$servers $!"; }}
        trap 'kill $servers' EXIT
        serve {node} httpd -f -p 127.0.0.1:8200 -h www; serve {client} httpd -f -p 8200 -h www
        listens() {{ ip netns exec $1 ss -Hltn | grep -q ":$2 "; }}
        for i in $(seq 300); do listens {node} 8200 && listens {client} 8200 && break; sleep 0.1; done
        build() {{ step=$1; shift; printf 'FROM web:1\nARG PATH\nRUN %s\n' "$step" | docker build "$@" - 2>&1; }}
        get='get() {{ echo "=$1 $(wget -qO- $2:8200 2>/dev/null)"; }}; get loopback 127.0.0.1'
        build "$get; get outside {outside}; nslookup -type=a a.test; echo =\$PATH \$NO_PROXY" --build-arg PATH=/bin:/x --build-arg NO_PROXY=a \
            --build-arg B=1 | grep -o -e '^=.*' -e '192.0.2.7$' -e 'args .B. were not consumed'
        build "$get" --network host | grep ^=
        build '--network=host true' | grep -o 'has not asked'
        "#
    );
    let output = run(lab, &script)?;
    let expected = "args [B] were not consumed\n=loopback \n=outside answers\n192.0.2.7\n=/bin:/x a\n=loopback answers\nhas not asked\n";
    ensure!(output == expected, "{output}");
    let left = leftovers(lab)?;
    ensure!(left.is_empty(), "{left}");
    Ok(())
}

/// Kills netd during a step whose arguments are secret.
fn check_crash(lab: &mut Lab) -> Result<()> {
    let script = r#"
        printf 'FROM web:1\nARG WORD\nRUN exec sleep 8%s\n' $$ >context/Dockerfile; tar -C context -cf context.tar .
        secret=hidden$$; echo "url = http://localhost/build?buildargs=%7B%22WORD%22:%22$secret%22,%22http_proxy%22:%22$secret%22%7D" >request
        curl -s --unix-socket n1.sock --data-binary @context.tar -K request >out 2>&1 &
        for i in $(seq 300); do step=$(pgrep -xf "sleep 8$$") && break; sleep 0.1; done
        grep -zc "=$secret" /proc/$step/environ
        ps -eww -o args >processes; grep -c $secret processes || true"#;
    let output = run(lab, script)?;
    ensure!(output == "2\n0\n", "{output}");
    let running = leftovers(lab)?;
    for part in ["netns", "running", "overlay-containers", "cache/buildah"] {
        ensure!(running.contains(part), "no {part} in {running}");
    }
    lab.kill("n1")?;
    lab.start("n1")?;
    let is_clean = || leftovers(lab).is_ok_and(|left| left.is_empty());
    let cleaned = wait::until(
        Duration::from_secs(20),
        "the removal of the build",
        is_clean,
    );
    cleaned.with_context(|| format!("{:?}", leftovers(lab)))
}

/// The namespaces, directories, bundles and containers that builds have on the node.
fn leftovers(lab: &Lab) -> Result<String> {
    let script = format!(
        r#"cd "$(docker info -f '{{{{.DockerRootDir}}}}')/build"
        ls -d /run/netns/{}.* running/* cache/buildah[0-9]*/config.json cache/storage/overlay-containers/*/ 2>/dev/null || true"#,
        lab.namespace("n1")
    );
    run(lab, &script)
}

#[test]
fn todays_dockerfiles_give_dockers_image_after_each_change() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    if command::run("buildah", &["--version"]).is_err() {
        report_skip("needs buildah");
        return Ok(());
    }
    let lab = nodes("rebuild", 1)?;
    std::fs::write(lab.file("base"), include_str!("build/base.Dockerfile"))?;
    std::fs::write(lab.file("app"), include_str!("build/app.Dockerfile"))?;
    run(
        &lab,
        r"docker load -q -i web.tar; mkdir -p context/docs; touch context/docs/needed context/docs/other
        printf 'docs\n! docs/needed\n.dockerignore\n' >context/.dockerignore
        DOCKER_BUILDKIT=0 docker build -t base - <base >&2",
    )?;
    let build = |word: &str| {
        run(
            &lab,
            &format!(
                r#"echo {word} >context/main
        DOCKER_BUILDKIT=0 docker build -q -t app -f app --build-arg VERSION=x{word} --build-arg "LINES=$(seq 2)" --label 'a=$PATH' context"#
            ),
        )
    };
    let mut id = String::new();
    for word in ["old", "new"] {
        id = build(word)?;
        let output = run(
            &lab,
            r#"
            docker run --rm app sh -c 'cd /out; cat mounted written copied staged plain quoted script input /data/seed /inherited/seed
                printf "%s\n" "$TEXT" "$LINES"; stat -c "%n %u %a" copied plain /data "/my work" /tmp; find /src -type f | sort'
            docker inspect -f '{{.Config.Labels.a}} {{json .Config.Volumes}} {{len .Config.OnBuild}}' app
            curl -s --unix-socket n1.sock http://localhost/images/app/json | grep -o -m1 '"StartInterval":[0-9]*' | head -1"#,
        )?;
        let expected = format!(
            r#"{word}
{word}
{word}
{word}
"v {word}"
$VERSION
/my work
v {word}
yes
yes
$a "b" \
1
2
copied 1000 640
plain 0 644
/data 1000 755
/my work 1000 755
/tmp 0 1777
/src/docs/needed
/src/main
$PATH {{"/data":{{}},"/inherited":{{}}}} 0
"StartInterval":1000000000
"#
        );
        ensure!(output == expected, "{output}");
    }
    ensure!(build("new")? == id, "the cache was not used");
    let script = r#"
        export DOCKER_BUILDKIT=0; mkdir context/empty; echo docs >context/Dockerfile.dockerignore
        build() { printf '%s\n' 'FROM base AS first' "$@" >context/Dockerfile; docker build -t case context >&2; }
        mkdir -p context/bits/shared; touch context/bits/su; chown -R 501 context/bits
        chmod 4755 context/bits/su; chmod 3775 context/bits/shared
        tar --owner=501 -C context/docs -czf context/a.tgz .
        build 'ADD *.tgz /tmp/' 'ADD --chown=app a.tgz b' 'COPY bits c' 'ADD --chown=app bits/su* d/'
        docker run --rm case sh -c 'echo $(stat -c %a /tmp; stat -c %u /tmp /tmp/needed b/needed)
            echo $(stat -c %a:%u c/su c/shared d/su)'
        rm -r context/bits
        mkdir -p context/root/link; build 'COPY root /' 2>&1 | grep -q 'which is a link' || echo 'a link is replaced'
        build 'COPY empty /new'
        build 'COPY --chown=app empty /new' 'COPY main /app/.' 'RUN echo own >main' \
            'RUN --mount=source=main,target=main --mount=source=main,target=a/b --mount=target=c test ! -e c/docs'
        docker run --rm case sh -c 'stat -c %u /new; cat /app/main main; ls'; docker inspect -f '{{len .Config.Labels}}' case
        build 'CMD ["x"]' 'FROM first' 'ENTRYPOINT ["echo"]'; build 'CMD ["x"]' 'ENTRYPOINT ["echo"]'; docker run --rm case"#;
    let output = run(&lab, script)?;
    ensure!(
        output == "1777 0 501 1000\n4755:0 3775:0 4755:1000\n1000\nnew\nown\nmain\n0\nx\n",
        "{output}"
    );
    check_refusals(&lab)?;
    lab.down()
}

fn check_refusals(lab: &Lab) -> Result<()> {
    for (line, refusal) in [
        (
            "RUN --security=insecure true",
            "RUN: --security=insecure needs BuildKit",
        ),
        ("COPY --lnk a b", "COPY: unknown flag --lnk"),
        ("ECHO a", "ECHO: unknown instruction"),
        ("RUN <<END", "RUN: expected the end of the here-document"),
    ] {
        let output = run(
            lab,
            &format!(
                r"! printf 'FROM web:1\nRUN true\n{line}\n' | DOCKER_BUILDKIT=0 docker build - 2>&1"
            ),
        )?;
        ensure!(
            output.contains(&format!("line 3: {refusal}")) && !output.contains("STEP"),
            "{output}"
        );
    }
    Ok(())
}
