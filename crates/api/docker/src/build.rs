//! `docker build` for clients that send their context as an archive. BuildKit's own protocol is not spoken.

use std::collections::BTreeMap;
use std::net::IpAddr;

use api::body::{Channel, Sender};
use api::cluster::RegistryLogin;
use api::{BuildEvent, BuildLimits, BuildSpec, Feed, Image};
use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::error::{Error, Result};
use crate::query::Parameters;
use crate::server::Engine;
use crate::system::registry;

/// Lines that may wait for the client.
const QUEUE: usize = 16;
/// Digits of an abbreviated image ID.
const SHORT: usize = 12;
const BUILDKIT: &str = "netd has no BuildKit. Set DOCKER_BUILDKIT=0, or use \"docker buildx create --use --driver \
     docker-container\", then \"docker buildx build --load\"";

/// Parameters that are applied or refused, or that only identify a client. Intermediate containers are always removed.
const KNOWN: [&str; 30] = [
    "buildargs",
    "buildid",
    "cgroupparent",
    "cpuperiod",
    "cpuquota",
    "cpusetcpus",
    "cpusetmems",
    "cpushares",
    "dockerfile",
    "extrahosts",
    "forcerm",
    "isolation",
    "labels",
    "memory",
    "memswap",
    "networkmode",
    "nocache",
    "outputs",
    "platform",
    "pull",
    "q",
    "remote",
    "rm",
    "securityopt",
    "shmsize",
    "squash",
    "t",
    "target",
    "ulimits",
    "version",
];

pub(crate) async fn build(
    State(engine): State<Engine>,
    parameters: Parameters,
    headers: HeaderMap,
    context: Body,
) -> Result<Response> {
    let spec = match spec(&parameters, &headers) {
        Ok(spec) => spec,
        Err(error) => return Err(after(context, error).await),
    };
    let events = engine.client.build_image(&spec, api::archive(context));
    let events = events.await?;
    let (lines, body) = Channel::<Bytes>::new(QUEUE);
    let progress = Progress {
        lines,
        withheld: parameters.is_set("q").then(String::new),
        is_buildkit: parameters.get("version") == Some("2"),
    };
    tokio::spawn(progress.follow(warnings(&parameters, &spec), events));
    Ok(([("content-type", "application/json")], Body::new(body)).into_response())
}

pub(crate) async fn buildkit(body: Body) -> Error {
    after(body, Error::unsupported(BUILDKIT)).await
}

/// Clients read the answer when they have sent all files.
async fn after(mut body: Body, error: Error) -> Error {
    while let Some(Ok(_)) = body.frame().await {}
    error
}

/// The cache is one piece. It stays if the request asks to keep a part of it, or while a build uses it.
pub(crate) async fn prune(
    State(engine): State<Engine>,
    parameters: Parameters,
) -> Result<Json<Value>> {
    let sizes = [
        "keep-storage",
        "reserved-space",
        "max-used-space",
        "min-free-space",
    ];
    let is_partial = sizes
        .iter()
        .chain(&["filters"])
        .any(|it| is_stated(&parameters, it));
    let freed = if is_partial {
        0
    } else {
        match engine.client.prune_builds().await {
            Err(error) if error.status() == Some(409) => 0,
            pruned => pruned?.freed,
        }
    };
    let deleted = (freed > 0).then_some(["buildah"]);
    Ok(Json(
        json!({"CachesDeleted": deleted, "SpaceReclaimed": freed}),
    ))
}

/// Whether a parameter has more than the empty value that clients always send.
fn is_stated(parameters: &Parameters, name: &str) -> bool {
    let value = parameters.get(name).unwrap_or_default();
    parameters.is_set(name) && !["null", "[]", "{}", "default"].contains(&value)
}

fn spec(parameters: &Parameters, headers: &HeaderMap) -> Result<BuildSpec> {
    refuse_unsupported(parameters)?;
    let text = |name| parameters.get(name).map(str::to_owned);
    // An argument without a value keeps the Dockerfile's default.
    let arguments: BTreeMap<String, Option<String>> = decode(parameters, "buildargs")?;
    let arguments = arguments.into_iter();
    let (mut hosts, mut gateway_hosts) = (Vec::new(), Vec::new());
    for entry in parameters.all("extrahosts") {
        match entry.split_once([':', '=']) {
            Some((name, "host-gateway")) => gateway_hosts.push(name.to_owned()),
            None if entry.is_empty() => {}
            Some(_) | None => hosts.push(host(&entry)?),
        }
    }
    Ok(BuildSpec {
        tags: Vec::from_iter(parameters.all("t").into_iter().filter(|it| !it.is_empty())),
        dockerfile: text("dockerfile"),
        arguments: arguments
            .filter_map(|(name, it)| Some((name, it?)))
            .collect(),
        labels: decode(parameters, "labels")?,
        target: text("target"),
        skips_cache: parameters.is_set("nocache"),
        pulls: parameters.is_set("pull"),
        squashes: parameters.is_set("squash"),
        platform: text("platform"),
        is_offline: parameters.get("networkmode") == Some("none"),
        has_host_network: parameters.get("networkmode") == Some("host"),
        hosts,
        gateway_hosts,
        limits: limits(parameters)?,
        logins: logins(headers)?,
    })
}

fn refuse_unsupported(parameters: &Parameters) -> Result<()> {
    let refusal = match (parameters.get("remote"), parameters.get("networkmode")) {
        (Some("client-session" | "upload-request"), _) => BUILDKIT,
        (Some(_), _) => {
            "netd downloads no build contexts: send the files, as \"docker build URL\" does"
        }
        (None, Some(mode)) if !["default", "bridge", "host", "none"].contains(&mode) => {
            "builds have the network \"default\", \"host\" or \"none\""
        }
        _ if is_stated(parameters, "outputs") => BUILDKIT,
        _ if is_stated(parameters, "isolation") || is_stated(parameters, "securityopt") => {
            "builds have neither isolation modes nor security options"
        }
        _ => return Ok(()),
    };
    Err(Error::unsupported(refusal))
}

fn warnings(parameters: &Parameters, spec: &BuildSpec) -> Vec<String> {
    let unknown = parameters.names().filter(|it| !KNOWN.contains(it));
    let unknown = unknown.filter(|it| is_stated(parameters, it));
    let mut all: Vec<_> = unknown.map(|it| format!("{it} has no effect")).collect();
    if spec.is_offline && !(spec.hosts.is_empty() && spec.gateway_hosts.is_empty()) {
        all.push("extrahosts has no effect without a network".to_owned());
    }
    all
}

/// A parameter in JSON.
fn decode<T: DeserializeOwned + Default>(parameters: &Parameters, name: &str) -> Result<T> {
    let value = serde_json::from_str::<Option<T>>(parameters.get(name).unwrap_or("null"));
    let value = value.map_err(|error| Error::invalid(format!("invalid {name}: {error}")))?;
    Ok(value.unwrap_or_default())
}

fn host(text: &str) -> Result<(String, IpAddr)> {
    let host = text.split_once([':', '=']).and_then(|(name, address)| {
        let address = address.trim_matches(['[', ']']).parse().ok()?;
        Some((name.to_owned(), address))
    });
    host.ok_or_else(|| Error::invalid(format!("invalid extra host: {text}")))
}

fn limits(parameters: &Parameters) -> Result<BuildLimits> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Ulimit {
        name: String,
        soft: i64,
        hard: i64,
    }
    let number = |name| decode::<i64>(parameters, name).map(|it| (it != 0).then_some(it));
    let text = |name| parameters.get(name).map(str::to_owned);
    let ulimits = decode::<Vec<Ulimit>>(parameters, "ulimits")?.into_iter();
    Ok(BuildLimits {
        memory_bytes: number("memory")?,
        memory_swap_bytes: number("memswap")?,
        shm_bytes: number("shmsize")?,
        cpu_shares: number("cpushares")?,
        cpu_period_us: number("cpuperiod")?,
        cpu_quota_us: number("cpuquota")?,
        cpus: text("cpusetcpus"),
        memory_nodes: text("cpusetmems"),
        cgroup_parent: text("cgroupparent"),
        ulimits: ulimits.map(|it| (it.name, (it.soft, it.hard))).collect(),
    })
}

/// Reads `X-Registry-Config`, which has an `X-Registry-Auth` for each registry.
fn logins(headers: &HeaderMap) -> Result<BTreeMap<String, RegistryLogin>> {
    let Some(text) = headers.get("x-registry-config").filter(|it| !it.is_empty()) else {
        return Ok(BTreeMap::new());
    };
    let invalid = || Error::invalid("invalid X-Registry-Config header");
    let text = text.to_str().map_err(|_| invalid())?.trim_end_matches('=');
    let text = URL_SAFE_NO_PAD.decode(text.replace('+', "-").replace('/', "_"));
    let all: Option<BTreeMap<String, Value>> =
        serde_json::from_slice(&text.map_err(|_| invalid())?).map_err(|_| invalid())?;
    let mut logins = BTreeMap::new();
    for (address, auth) in all.into_iter().flatten().filter(|it| it.1.is_object()) {
        let host = match registry(&address) {
            "index.docker.io" | "registry-1.docker.io" => "docker.io",
            host => host,
        };
        logins.extend(crate::image::login::from_object(&auth).map(|it| (host.to_owned(), it)));
    }
    Ok(logins)
}

/// Docker's words for a `RUN` that has failed, which clients look for.
fn failed_command(message: &str) -> Option<String> {
    let rest = message.strip_prefix("building at STEP \"RUN ")?;
    let (command, code) = rest.rsplit_once("\": while running runtime: exit status ")?;
    Some(format!(
        "The command '/bin/sh -c {command}' returned a non-zero code: {code}"
    ))
}

/// Writes the events of a build in the form that the client expects.
struct Progress {
    lines: Sender<Bytes>,
    /// The output of a quiet build, which is shown if that fails.
    withheld: Option<String>,
    is_buildkit: bool,
}

impl Progress {
    /// Drops `events` when the client goes away, which ends the build.
    async fn follow(mut self, warnings: Vec<String>, mut events: Feed<BuildEvent>) {
        for warning in warnings {
            self.output(format!("[Warning] {warning}\n")).await;
        }
        let message = loop {
            let event = tokio::select! {
                event = events.next() => event,
                () = self.lines.closed() => return,
            };
            match event {
                Ok(Some(BuildEvent::Output(text))) => self.output(text).await,
                Ok(Some(BuildEvent::Done(image))) => return self.succeed(&image).await,
                Ok(Some(BuildEvent::Failed(error))) => {
                    break failed_command(&error.message).unwrap_or(error.message);
                }
                Ok(None) => break "the build has ended without a result".to_owned(),
                Err(error) => break error.to_string(),
            }
        };
        if let Some(text) = self.withheld.take() {
            self.output(text).await;
        }
        let code = message.rsplit_once("non-zero code: ");
        let code = code.and_then(|it| it.1.parse::<u8>().ok()).unwrap_or(1);
        self.send(json!({"errorDetail": {"code": code, "message": message}, "error": message}))
            .await;
    }

    async fn succeed(mut self, image: &Image) {
        if self.withheld.take().is_some() {
            return self.output(format!("{}\n", image.id)).await;
        }
        let mut result = json!({"aux": {"ID": image.id}});
        if self.is_buildkit {
            result["id"] = json!("moby.image.id");
        }
        self.send(result).await;
        let id = image.id.trim_start_matches("sha256:");
        let id = id.get(..SHORT).unwrap_or(id);
        self.output(format!("Successfully built {id}\n")).await;
        for name in &image.names {
            self.output(format!("Successfully tagged {name}\n")).await;
        }
    }

    async fn output(&mut self, text: String) {
        /// Maximum bytes of output that a quiet build keeps.
        const MAX_WITHHELD: usize = 1 << 20;
        match &mut self.withheld {
            Some(withheld) if withheld.len() > MAX_WITHHELD => *withheld = text,
            Some(withheld) => withheld.push_str(&text),
            None => self.send(json!({"stream": text})).await,
        }
    }

    async fn send(&mut self, line: Value) {
        // `follow` notices a client that has gone.
        let _ = self.lines.send_data(format!("{line}\r\n").into()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_parameter_is_applied_warned_of_or_refused() {
        let parameters = Parameters::of(&[
            ("t", "a"),
            ("t", "b:1"),
            ("buildargs", r#"{"A":"1","B":null}"#),
            ("labels", "null"),
            ("memswap", "-1"),
            ("memory", "0"),
            ("extrahosts", "db:[::1]"),
            ("extrahosts", "node:host-gateway"),
            ("cachefrom", r#"["a"]"#),
            ("future", "[]"),
            ("networkmode", "host"),
        ]);
        let read = spec(&parameters, &HeaderMap::new()).unwrap();
        assert_eq!(read.tags, ["a", "b:1"]);
        assert_eq!(json!(read.arguments), json!({"A": "1"}));
        assert_eq!(json!(read.hosts), json!([["db", "::1"]]));
        assert_eq!(read.gateway_hosts, ["node"]);
        let limits = &read.limits;
        assert_eq!(
            (limits.memory_bytes, limits.memory_swap_bytes),
            (None, Some(-1))
        );
        assert_eq!(warnings(&parameters, &read), ["cachefrom has no effect"]);
        for (name, value, status) in [
            ("remote", "https://example.com/a.git", 501),
            ("networkmode", "container:db", 501),
            ("outputs", r#"[{"Type":"local"}]"#, 501),
            ("securityopt", "no-new-privileges", 501),
            ("memory", "much", 400),
            ("buildargs", "[", 400),
            ("extrahosts", "db", 400),
        ] {
            let error = spec(&Parameters::of(&[(name, value)]), &HeaderMap::new()).unwrap_err();
            assert_eq!(error.status(), status, "{name}");
        }
    }

    #[test]
    fn a_build_has_the_hosts_network_only_if_it_asks() {
        for (mode, expected) in [
            ("", (false, false)),
            ("default", (false, false)),
            ("bridge", (false, false)),
            ("host", (true, false)),
            ("none", (false, true)),
        ] {
            let read = spec(&Parameters::of(&[("networkmode", mode)]), &HeaderMap::new()).unwrap();
            assert_eq!((read.has_host_network, read.is_offline), expected, "{mode}");
        }
    }

    #[test]
    fn logins_are_found_by_their_registry() {
        let auth = json!({"username": "ann", "password": "p??>>"});
        let all = json!({"https://index.docker.io/v1/": auth, "reg:5000": auth, "other": {}});
        let text = base64::engine::general_purpose::STANDARD.encode(all.to_string());
        let mut headers = HeaderMap::new();
        headers.insert("x-registry-config", text.parse().unwrap());
        let logins = logins(&headers).unwrap();
        assert_eq!(Vec::from_iter(logins.keys()), ["docker.io", "reg:5000"]);
        assert_eq!(logins["docker.io"].password, "p??>>");
    }
}
