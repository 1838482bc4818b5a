//! Common resolver implementations.

use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration::lab::demo::PROBE;
use integration::{can_make_labs, command};

use super::client::{
    A, AAAA, RESOLVER, TIMEOUT, TestLab, ask_on, connect, found, mapped, query, read,
};

/// getaddrinfo(3) of the installed C library.
const PROGRAM: &str = r#"
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
int main(int count, char **words) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *all;
    int error = getaddrinfo(words[1], 0, &hints, &all);
    if (error) return puts(gai_strerror(error)), 1;
    for (char text[64]; all; all = all->ai_next) {
        getnameinfo(all->ai_addr, all->ai_addrlen, text, sizeof text, 0, 0, NI_NUMERICHOST);
        puts(text);
    }
}
"#;

#[test]
fn common_resolvers_find_services_and_tasks() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::shared()?;
    let dig = |words: &[&str]| -> Result<String> {
        Ok(bench
            .run(&[&["dig", "+short"], words].concat())?
            .trim_end()
            .to_owned())
    };
    for more in [&[][..], &["+tcp"], &["+noedns"]] {
        let dig = |words: &[&str]| dig(&[words, more].concat());
        for name in ["web", "WeB", "web.app", "www", "www.app."] {
            ensure!(dig(&[name])? == "10.0.1.2", "{name}");
            ensure!(dig(&[name, "AAAA"])? == "fd00:1::2", "{name}");
        }
        for name in ["tasks.web", "pool", "tasks.pool.app"] {
            let reported = dig(&[name])?;
            let mut tasks: Vec<&str> = reported.lines().collect();
            tasks.sort_unstable();
            ensure!(tasks == ["10.0.1.11", "10.0.1.12"], "{name}: {tasks:?}");
        }
        ensure!(dig(&["-x", "10.0.1.12"])? == "web-2.app.");
        ensure!(dig(&["_http._tcp.web", "SRV"])? == "0 1 80 web.app.");
        ensure!(dig(&["web", "MX"])?.is_empty());
    }
    let binary = bench.lab.file("resolve");
    let source = bench.lab.file("resolve.c");
    fs::write(&source, PROGRAM)?;
    let (binary, source) = (binary.display().to_string(), source.display().to_string());
    command::run("musl-gcc", &["-static", "-o", &binary, &source])?;
    for name in ["web", "web.app"] {
        for words in [
            &["getent", "ahosts", name][..],
            &["busybox", "nslookup", name],
            &[&binary, name],
        ] {
            let reported = bench.run(words)?;
            for address in ["10.0.1.2", "fd00:1::2"] {
                ensure!(reported.contains(address), "{words:?}: {reported}");
            }
        }
    }
    bench.lab.release()
}

#[test]
fn dns_answers_come_from_the_queried_address() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let bench = TestLab::shared()?;
    bench.inside(|| {
        for (own, server) in [
            ((Ipv4Addr::UNSPECIFIED, 0).into(), RESOLVER),
            ((Ipv6Addr::UNSPECIFIED, 0).into(), mapped()),
            // A task with its own name server, which sends queries from port 53.
            (RESOLVER, RESOLVER),
        ] {
            let asked = query("web", A);
            let mut room = [0; 512];
            let socket = UdpSocket::bind::<SocketAddr>(own)?;
            socket.set_read_timeout(Some(TIMEOUT))?;
            socket.send_to(&asked, server)?;
            let (length, from) = socket.recv_from(&mut room)?;
            ensure!(from == server, "{from} has answered");
            ensure!(read(&asked, &room[..length])? == found(&["10.0.1.2"]));
            socket.connect(server)?;
            socket.send(&asked)?;
            let (_, from) = socket.recv_from(&mut room)?;
            ensure!(from == server && socket.peer_addr()? == server, "{from}");
            let stream = std::net::TcpStream::connect(server)?;
            ensure!(stream.peer_addr()? == server, "{}", stream.peer_addr()?);
        }
        let mut stream = connect()?;
        for _ in 0..3 {
            ensure!(ask_on(&mut stream, "web", A)? == found(&["10.0.1.2"]));
            ensure!(ask_on(&mut stream, "web", AAAA)? == found(&["fd00:1::2"]));
        }
        Ok(())
    })?;
    bench.lab.release()
}

#[test]
fn resolv_conf_is_written_but_never_overwritten() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let mut bench = TestLab::up("dnsfile")?;
    let file = |member: &str| {
        Path::new("/etc/netns")
            .join(bench.lab.namespace(member))
            .join("resolv.conf")
    };
    let (probe, web) = (file(PROBE), file("web-1"));
    let text = fs::read_to_string(&probe)?;
    ensure!(text.contains("nameserver 127.0.0.11"), "{text}");
    // Removing the first line of the file disables netd's updates.
    let (_, own) = text.split_once('\n').context("a first line")?;
    fs::write(&probe, own)?;
    fs::remove_file(&web)?;
    bench.lab.reload("n1")?;
    integration::wait::until(TIMEOUT, "the file is there again", || web.exists())?;
    bench.lab.kill("n1")?;
    bench.lab.clean("n1")?;
    ensure!(!web.exists(), "{} is left", web.display());
    ensure!(fs::read_to_string(&probe)? == own);
    bench.lab.down()?;
    ensure!(!probe.exists(), "{} is left", probe.display());
    Ok(())
}
