//! The same requests to netd and to Consul.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use integration::catalog::Api;
use integration::lab::Lab;
use integration::{clients, report_skip};
use serde_json::{Value, json};

use super::{WEB, statuses};

const TARGETS: &[&str] = &[
    "agent/self",
    "status/leader",
    "status/peers",
    "agent/members",
    "catalog/node-services/n2?filter=Service==web",
    "catalog/service/%77eb?passing&near=_agent&max_stale=5s",
    "catalog/services?tag=none",
    "agent/checks",
    "health/service/web?filter=Service.Port==8080+and+blue+in+Service.Tags",
    "health/service/web?filter=Node.Meta.zone==b",
    "health/service/web?filter=Node.Meta.zone!=b",
    "health/service/web?filter=Checks.CheckID!=serfHealth",
    "health/service/web?filter=not+(Service.Tags+is+not+empty+or+Node.Node==n1)",
    "catalog/service/web?filter=ServiceName+not+matches+e",
    "catalog/nodes?filter=Node+contains+2",
    "health/checks/web?filter=Status==critical",
    "agent/services?filter=Port==1",
    "catalog/datacenters",
    "catalog/services?stale",
    "catalog/nodes?dc=dc1",
    "catalog/node/n2",
    "catalog/node/none",
    "catalog/service/web?consistent",
    "catalog/service/none",
    "health/service/WEB?passing=1&tag=Blue&index=1&wait=10ms",
    "health/service/web?tag=traefik.enable%3Dtrue",
    "health/service/web?tag=none",
    "health/service/web?node-meta=a:b",
    "health/checks/web",
    "health/node/n2",
    "health/state/any",
    "health/state/critical",
    "kv/fabio/config?recurse",
    "health/service/",
    "health/service/web?index=x",
    "health/service/web?wait=5",
    "health/service/web?passing=foo",
    "health/service/web?stale&consistent",
    "health/service/web?dc=other",
];

/// Parts of Consul's answers that netd leaves out.
const LEFT_OUT: &[&str] = &[
    "Connect",
    "Proxy",
    "Definition",
    "ServiceKind",
    "Service/TaggedAddresses",
    "web:n2/TaggedAddresses",
    "Services/*/TaggedAddresses",
    "ServiceTaggedAddresses",
    "_ipv4",
    "consul",
];

pub(super) fn answers_are_like_those_of_consul(lab: &Lab, netd: &Api) -> Result<()> {
    let own = netd.until(WEB, |it| statuses(it) == ["passing"])?.body;
    let service = &own[0]["Service"];
    ensure!(
        service["Address"] == json!(lab.vtep("n2")?) && service["Port"] == 8080,
        "{own}"
    );
    let written = netd
        .send("PUT", "/v1/agent/service/register", "{}")?
        .receive()?;
    ensure!(written.status == 405, "{written:?}");
    let Some(program) = clients::from_conda("consul") else {
        report_skip("needs Consul, which setup takes from conda-forge by micromamba");
        return Ok(());
    };
    let (consul, process) = Api::consul(lab, &program, "n2")?;
    let mut same = json!({"Name": "web", "Check": {"TTL": "1h", "Status": "passing"}});
    for field in ["ID", "Tags", "Address", "Port", "Meta"] {
        same[field] = service[field].clone();
    }
    consul
        .send("PUT", "/v1/agent/service/register", &same.to_string())?
        .receive()?;
    consul.until(WEB, |it| statuses(it) == ["passing"])?;
    for target in TARGETS {
        let target = format!("/v1/{target}");
        let (ours, theirs) = (netd.get(&target)?, consul.get(&target)?);
        let report = format!("{target}:\n{ours:?}\n{theirs:?}");
        ensure!(ours.status == theirs.status, "{report}");
        let is_refused = [400, 500].contains(&ours.status);
        ensure!(
            is_refused || ours.index.is_some() == theirs.index.is_some(),
            "{report}"
        );
        let (ours, theirs) = (shape(&ours.body), shape(&theirs.body));
        let invented: Vec<_> = ours.difference(&theirs).collect();
        let is_expected = |it: &&String| LEFT_OUT.iter().any(|part| it.contains(part));
        let missing: Vec<_> = theirs
            .difference(&ours)
            .filter(|it| !is_expected(it))
            .collect();
        ensure!(
            invented.is_empty(),
            "only netd has {invented:?} in {report}"
        );
        // The rest of an agent's description is its configuration.
        ensure!(
            missing.is_empty() || target.ends_with("self") || target.ends_with("members"),
            "netd lacks {missing:?} in {report}"
        );
    }
    process.kill();
    Ok(())
}

/// The path and type of each value. Elements of a list share one path.
fn shape(value: &Value) -> BTreeSet<String> {
    let below = |name: &str, value| {
        let paths = shape(value).into_iter();
        paths.map(|it| format!("/{name}{it}")).collect::<Vec<_>>()
    };
    let (kind, parts) = match value {
        Value::Null => ("null", Vec::new()),
        Value::Bool(_) => ("bool", Vec::new()),
        Value::Number(_) => ("number", Vec::new()),
        Value::String(_) => ("string", Vec::new()),
        Value::Array(all) => ("list", all.iter().flat_map(|it| below("*", it)).collect()),
        Value::Object(all) => (
            "object",
            all.iter().flat_map(|(name, it)| below(name, it)).collect(),
        ),
    };
    parts.into_iter().chain([format!(": {kind}")]).collect()
}
