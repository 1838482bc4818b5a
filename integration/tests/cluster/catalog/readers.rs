//! Traefik, Prometheus and the consul-template in Nomad, beside the manager.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use integration::catalog::Api;
use integration::lab::{Lab, TIMEOUT};
use integration::process::Process;
use integration::{clients, report_skip, wait};
use serde_json::{Value, json};

const TRAEFIK: &str = "--global.checknewversion=false --global.sendanonymoususage=false --api.insecure \
    --entrypoints.web.address=127.0.0.1:7080 --entrypoints.traefik.address=127.0.0.1:7081 \
    --providers.providersthrottleduration=50ms --providers.consulcatalog.watch \
    --providers.consulcatalog.exposedbydefault=false --providers.consulcatalog.refreshinterval=1h";

const PROMETHEUS: &str = "
scrape_configs:
- job_name: web
  scrape_interval: 1h
  consul_sd_configs: [{server: '127.0.0.1:8500', tags: [blue], refresh_interval: 100ms}]
  relabel_configs: [{source_labels: [__meta_consul_health], regex: passing, action: keep}]
";

const NOMAD: &str = r#"
disable_update_check = true
consul {
  address = "127.0.0.1:8500"
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}
client {
  cpu_total_compute = 1000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist" = "raw_exec"
  }
}
"#;

/// Nomad must not take itself for root, or reach the host's control groups.
const CONFINED: &str = r#"mount -t tmpfs -o ro none /sys/fs/cgroup && exec unshare --map-user=65534 --map-group=65534 "$@""#;

pub(super) fn follow_scaling_and_an_update(lab: &Lab) -> Result<()> {
    let programs = (
        clients::from_conda("traefik"),
        clients::from_conda("prometheus"),
        clients::from_conda("nomad"),
    );
    let (Some(traefik), Some(prometheus), Some(nomad)) = programs else {
        report_skip(
            "needs Traefik, Prometheus and Nomad, which setup takes from conda-forge by micromamba",
        );
        return Ok(());
    };
    let traefik = start(lab, "traefik", &traefik, TRAEFIK.split_whitespace())?;
    let others = [
        start_prometheus(lab, &prometheus)?,
        start_nomad(lab, &nomad)?,
    ];
    let first = all_agree(lab, 1)?;
    lab.netctl("n1", &["service", "scale", "web=2"])?;
    let scaled = all_agree(lab, 2)?;
    ensure!(scaled.is_superset(&first));
    lab.netctl(
        "n1",
        &[
            "service",
            "update",
            "--force",
            "--update-order=start-first",
            "web",
        ],
    )?;
    ensure!(
        all_agree(lab, 2)? != scaled,
        "the new tasks have the old addresses"
    );
    let page = at(lab, 7080).until("/", |_| true)?.body;
    ensure!(page.to_string().contains("web."), "{page}");
    others.iter().chain([&traefik]).for_each(Process::kill);
    Ok(())
}

/// Waits until each reader has the ingress addresses of the running tasks, and returns those.
fn all_agree(lab: &Lab, count: usize) -> Result<BTreeSet<String>> {
    lab.wait_tasks("web", count)?;
    let address = |task: &Value| {
        Some(format!(
            "{}:8080",
            task["Networks"][0]["Addresses"][0].as_str()?
        ))
    };
    let expected: BTreeSet<_> = lab
        .running_tasks("web")?
        .iter()
        .filter_map(address)
        .collect();
    ensure!(expected.len() == count, "{expected:?}");
    let has_all = |list: &Value, pointer: &str| {
        let found = list.as_array().into_iter().flatten();
        let found = found.filter_map(|it| it.pointer(pointer)?.as_str());
        found
            .map(|it| it.replace("http://", ""))
            .collect::<BTreeSet<_>>()
            == expected
    };
    let proxies = |it: &Value| has_all(&it["loadBalancer"]["servers"], "/url");
    let scrapes = |it: &Value| has_all(&it["data"]["activeTargets"], "/labels/instance");
    let log = |name: &str| fs::read_to_string(lab.file(&format!("{name}.log"))).unwrap_or_default();
    let rendered = || {
        let allocations = fs::read_dir(lab.file("nomad/alloc"))
            .into_iter()
            .flatten()
            .flatten();
        let mut files = allocations
            .filter_map(|it| fs::read_to_string(it.path().join("reader/local/backends")).ok());
        files.any(|it| has_all(&it.split_whitespace().collect(), ""))
    };
    wait::until(TIMEOUT, "the template has the tasks", rendered).with_context(|| log("nomad"))?;
    let proxied = at(lab, 7081).until("/api/http/services/web@consulcatalog", proxies);
    proxied.with_context(|| log("traefik"))?;
    let scraped = at(lab, 7090).until("/api/v1/targets", scrapes);
    scraped.with_context(|| log("prometheus"))?;
    Ok(expected)
}

fn start_prometheus(lab: &Lab, program: &Path) -> Result<Process> {
    let file = lab.file("prometheus.yml");
    fs::write(&file, PROMETHEUS)?;
    let args = [
        &format!("--config.file={}", file.display()),
        &format!("--storage.tsdb.path={}", lab.file("prometheus").display()),
        "--web.listen-address=127.0.0.1:7090",
    ];
    start(lab, "prometheus", program, args)
}

/// Starts Nomad with a job that renders the addresses of `web`.
fn start_nomad(lab: &Lab, program: &Path) -> Result<Process> {
    let file = lab.file("nomad.hcl");
    fs::write(&file, NOMAD)?;
    let (program, config) = (
        program.display().to_string(),
        format!("-config={}", file.display()),
    );
    let data = format!("-data-dir={}", lab.file("nomad").display());
    let args = [
        "--mount", "sh", "-c", CONFINED, "sh", &program, "agent", "-dev", &config, &data,
    ];
    let process = start(lab, "nomad", Path::new("unshare"), args)?;
    let template = json!({
        "EmbeddedTmpl": "{{ range service \"blue.web\" }}{{ .Address }}:{{ .Port }} {{ end }}",
        "DestPath": "local/backends",
        "ChangeMode": "noop",
        "Wait": {"Min": 50_000_000, "Max": 100_000_000},
    });
    let command = json!({"command": "/bin/sleep", "args": ["600"]});
    let task =
        json!({"Name": "reader", "Driver": "raw_exec", "Config": command, "Templates": [template]});
    let group = json!({"Name": "reader", "Tasks": [task], "EphemeralDisk": {"SizeMB": 110}});
    let job = json!({"Job": {"ID": "reader", "TaskGroups": [group]}});
    let nomad = at(lab, 4646);
    nomad.until("/v1/nodes", |it| it[0]["Status"] == "ready")?;
    let answer = nomad
        .send("POST", "/v1/jobs", &job.to_string())?
        .receive()?;
    ensure!(answer.status == 200, "{answer:?}");
    Ok(process)
}

fn start(
    lab: &Lab,
    name: &str,
    program: &Path,
    args: impl IntoIterator<Item: Into<String>>,
) -> Result<Process> {
    let args: Vec<_> = args.into_iter().map(Into::into).collect();
    let log = lab.file(&format!("{name}.log"));
    Process::spawn_inside(&lab.namespace("n1"), program, &args, &log, name)
}

fn at(lab: &Lab, port: u16) -> Api {
    Api {
        port,
        ..Api::of(lab, "n1")
    }
}
