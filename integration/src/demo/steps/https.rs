//! The steps in which the proxy serves two sites, and a bad canary is removed.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use integration::lab::Family;
use integration::serve::Answer;
use integration::{command, wait};

use super::IMAGE;
use crate::demo::session::Session;

/// The services. Each has the host `NAME.DOMAIN`.
const SITES: [&str; 2] = ["blog", "docs"];
const DOMAIN: &str = "example.test";
const REPLICAS: usize = 2;
/// The number of requests of one run of curl.
const BATCH: usize = 100;
/// Time limit for the routes to reach a node, and for the abort.
const LIMIT: Duration = Duration::from_secs(30);

/// Writes a CA, and its certificate for all sites, into the directory `$1`.
const CERTIFICATES: &str = r#"cd "$1" || exit
    new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 90'
    $new -subj /CN=demo -keyout sites-ca.key -out sites-ca.pem &&
    $new -subj /CN=sites -keyout sites.key -out sites.pem -CA sites-ca.pem -CAkey sites-ca.key \
        -addext basicConstraints=CA:FALSE -addext "subjectAltName=DNS:*.$2""#;

pub(super) fn show(session: &mut Session) -> Result<()> {
    serve(session)?;
    try_canary(session)?;
    netctl(session, "service rm blog docs")?;
    netctl(session, "proxy rm").map(drop)
}

fn serve(session: &mut Session) -> Result<()> {
    session.console.section("Serve two sites by HTTPS")?;
    session.console.say(
        "The built-in proxy runs on every node, and a label gives a service its host name. With `--acme letsencrypt`\n\
         the cluster would order the certificates. The demo reaches no public CA, and adds a certificate of its own:",
    )?;
    let path = |name: &str| session.lab.file(name).display().to_string();
    command::run("sh", &["-c", CERTIFICATES, "sh", &path(""), DOMAIN])?;
    netctl(session, "proxy create")?;
    let (chain, key) = (path("sites.pem"), path("sites.key"));
    let add = [
        "certificate",
        "add",
        "sites",
        "--cert",
        &chain,
        "--key",
        &key,
    ];
    let typed = "certificate add sites --cert sites.pem --key sites.key";
    session.netctl_as("n1", &add, typed)?;
    for site in SITES {
        let create = format!(
            "service create --detach --name {site} --replicas {REPLICAS} --label netd.http={site}.{DOMAIN}=8080 \
             --env TASK={site} --env NODE={{{{.Node.Hostname}}}} --image {IMAGE} netd-lab serve"
        );
        netctl(session, &create)?;
    }
    for site in SITES {
        session.lab.wait_tasks(site, REPLICAS)?;
    }
    for site in SITES {
        let typed = format!("curl --cacert sites-ca.pem https://{site}.{DOMAIN}/");
        session.console.command(&typed)?;
        let answered = ask_all_nodes(session, site);
        let what = format!(
            "`{site}` answers through every node, with a certificate that the client trusts"
        );
        session.console.check(&what, || answered)?;
    }
    netctl(session, "route ls")?;
    netctl(session, "certificate ls").map(drop)
}

fn ask_all_nodes(session: &Session, site: &str) -> Result<()> {
    for node in session.lab.nodes() {
        let ask = || curl(session, &node, site, "", &["--fail"]);
        // One more attempt has the reason.
        let text = wait::some(LIMIT, "an answer", || ask().ok()).or_else(|_| ask())?;
        let answer: Answer = text.parse()?;
        let line = format!("through {node}: {} on {}", answer.task, answer.node);
        session.console.output(&line)?;
        ensure!(answer.task == site, "{answer}");
    }
    Ok(())
}

fn try_canary(session: &mut Session) -> Result<()> {
    session.console.section("A bad canary is removed")?;
    session.console.say(
        "A canary tries a release on a share of the requests. This release of `blog` starts well, but answers 500:",
    )?;
    let start = "canary start blog --env-add BROKEN=true --share 10% --max-errors 2%";
    netctl(session, start)?;
    let (begin, mut requests, mut errors) = (Instant::now(), 0, 0);
    let aborted = wait::some(LIMIT, "the canary is aborted", || {
        match count_errors(session) {
            Ok(count) => errors += count,
            Err(error) => return Some(Err(error)),
        }
        requests += BATCH;
        let list = session.lab.netctl("n1", &["canary", "ls"]).ok()?;
        list.contains("aborted: ").then_some(Ok(()))
    });
    let took = begin.elapsed();
    netctl(session, "canary ls")?;
    netctl(session, "traffic --http")?;
    let what =
        format!("the leader aborts it after {took:.1?}; {errors} of {requests} requests got a 500");
    session.console.check(&what, || {
        aborted??;
        ensure!(errors > 0, "the canary has got no request");
        ensure!(
            errors * 5 < requests,
            "the canary has got more than twice its share"
        );
        Ok(())
    })?;
    let recovered = recover(session);
    let what = format!(
        "the canary's task is gone, and the stable release answers {BATCH} of {BATCH} requests"
    );
    session.console.check(&what, || recovered)
}

fn recover(session: &Session) -> Result<()> {
    session.lab.wait_tasks("blog", REPLICAS)?;
    // The proxy learns of the abort a moment after the managers.
    wait::some(LIMIT, "no request gets a 500", || {
        match count_errors(session) {
            Ok(0) => Some(Ok(())),
            Ok(_) => None,
            Err(error) => Some(Err(error)),
        }
    })?
}

/// Sends [`BATCH`] requests to `blog`, and counts the canary's answers. Fails at any status other than 200 and 500.
fn count_errors(session: &Session) -> Result<usize> {
    let options = ["--output", "/dev/null", "--write-out", "%{http_code}\\n"];
    let statuses = curl(session, "n1", "blog", &format!("?[1-{BATCH}]"), &options)?;
    let count = |status: &str| statuses.lines().filter(|line| *line == status).count();
    ensure!(
        count("200") + count("500") == BATCH,
        "the statuses are {statuses:?}"
    );
    Ok(count("500"))
}

/// Asks a site through a node, from the client outside.
fn curl(
    session: &Session,
    node: &str,
    site: &str,
    query: &str,
    options: &[&str],
) -> Result<String> {
    let address = session.address(node, Family::V4)?;
    let line = format!(
        "--silent --show-error --noproxy * --max-time 10 --resolve {site}.{DOMAIN}:443:{address} https://{site}.{DOMAIN}/{query}"
    );
    let root = session.lab.file("sites-ca.pem");
    let mut words = vec!["--cacert", root.to_str().context("a path in UTF-8")?];
    words.extend(line.split(' '));
    words.extend(options);
    command::run_inside(&session.lab.namespace("client"), "curl", &words)
}

fn netctl(session: &Session, line: &str) -> Result<String> {
    session.netctl("n1", &Vec::from_iter(line.split(' ')))
}
