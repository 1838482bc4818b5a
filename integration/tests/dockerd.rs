//! Answers of Docker's API compared with those of its own daemon, request by request: status, error text,
//! and the presence, type and value of each field.

mod logs;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io::{BufReader, Write as _};
use std::mem::discriminant;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use integration::dockerd::Dockerd;
use integration::lab::{Lab, Mode, Spec};
use integration::{can_make_labs, http, image, wait};
use serde_json::{Value, json};

/// Longest time for an answer.
const LIMIT: Duration = Duration::from_secs(30);

/// Requests in their order. `?` stands before those whose text may differ: Debian's daemon is older than the release whose API netd
/// has, and some texts say more here. Of a successful answer with `?`, only the types are compared.
const REQUESTS: &str = r#"
GET /_ping
? GET /version
? GET /info
GET /nothing
POST /containers/json
GET /containers/json?all=1
POST /containers/prune
POST /networks/prune
? GET /containers/json?filters={"nmae":["a"]}
POST /containers/create?name=aa {"Image":"web:1","Cmd":["sleep","1000"],"Labels":{"a":"b"},"HostConfig":{"Binds":["vol:/data"]}}
POST /containers/create?name=aa {"Image":"web:1"}
POST /containers/create?name=bb {"Image":"nope:1"}
? POST /containers/create?name=bb {}
? POST /containers/create?name=bb {"Image":3}
POST /containers/create?name=bb {"Image":"web:1","HostConfig":{"Memory":1000}}
POST /containers/create?name=bb {"Image":"web:1","StopSignal":"SIGNOPE"}
? POST /containers/create?name=bb {"Image":"web:1","HostConfig":{"CapAdd":["NOPE"]}}
POST /containers/create?name=bb {"Image":"web:1","HostConfig":{"Mounts":[{"Type":"bind","Source":"/nowhere","Target":"/x"}]}}
POST /containers/create?name=bb {"Image":"web:1","Entrypoint":["/nope"]}
? POST /containers/bb/start
DELETE /containers/bb
POST /containers/aa/start
POST /containers/aa/start
GET /containers/aa/json
GET /containers/json
GET /containers/json?size=1
GET /containers/aa/json?size=1
GET /containers/zz/json
POST /containers/zz/start
DELETE /containers/zz
GET /containers/aa/logs
? GET /containers/aa/top
? GET /containers/aa/stats?stream=0
POST /containers/aa/rename?name=
POST /containers/aa/rename?name=aa
POST /containers/aa/kill?signal=NOPE
GET /containers/aa/archive?path=/nope
POST /containers/aa/exec {}
POST /containers/aa/exec {"Cmd":["true"]}
GET /exec/nope/json
? DELETE /containers/aa
POST /containers/aa/pause
POST /containers/aa/exec {"Cmd":["true"]}
POST /containers/aa/unpause
POST /containers/aa/update {"Memory":1}
POST /containers/aa/stop?t=0
POST /containers/aa/stop
? POST /containers/aa/kill
POST /containers/aa/exec {"Cmd":["true"]}
POST /containers/aa/restart?t=0
? DELETE /images/web:1
DELETE /volumes/vol
GET /volumes
GET /volumes/nope
POST /volumes/create {"Name":"-x"}
POST /volumes/create {"Name":"v2","Labels":{"a":"b"}}
DELETE /volumes/v2
DELETE /volumes/nope
GET /networks
GET /networks/nope
POST /networks/create {"Name":"nn"}
POST /networks/create {"Name":"nn","CheckDuplicate":true}
POST /networks/create {"Name":"n3","Driver":"nope"}
? POST /networks/create {"Name":"n4","IPAM":{"Driver":"nope"}}
POST /networks/create {"Name":"n5","Driver":"overlay"}
POST /networks/nn/connect {"Container":"aa"}
POST /networks/nn/connect {"Container":"aa"}
GET /networks/nn
POST /networks/nn/disconnect {"Container":"aa"}
DELETE /networks/nn
DELETE /networks/nn
DELETE /networks/bridge
GET /images/json
GET /images/web:1/json
GET /images/web:1/history
POST /images/web:1/tag?repo=other&tag=2
DELETE /images/other:2
? DELETE /images/nope
GET /system/df
GET /plugins
GET /nodes
GET /services
POST /swarm/leave
POST /swarm/init {"AdvertiseAddr":"127.0.0.1","ListenAddr":"0.0.0.0:2377"}
POST /swarm/init {"AdvertiseAddr":"127.0.0.1","ListenAddr":"0.0.0.0:2377"}
GET /swarm
GET /nodes
GET /nodes/nope
GET /tasks/nope
POST /services/create {"Name":"svc","TaskTemplate":{"ContainerSpec":{"Image":"web:1","Command":["sleep","1000"]}},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8085}]}}
POST /services/create {"Name":"s2","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":8085}]}}
POST /services/create {"Name":"x y","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}}}
POST /services/create {"Name":"s4","TaskTemplate":{"ContainerSpec":{"Image":"web:1"},"Networks":[{"Target":"nope"}]}}
GET /services
GET /services/svc?insertDefaults=true
GET /services/nope
POST /services/nope/update?version=1 {"Name":"nope","TaskTemplate":{"ContainerSpec":{"Image":"web:1"}}}
POST /secrets/create {"Name":"k","Data":"c2VjcmV0"}
POST /secrets/create {"Name":"k","Data":"c2VjcmV0"}
POST /secrets/create {"Name":"k k","Data":"c2VjcmV0"}
POST /secrets/create {"Name":"k2"}
GET /secrets/k
DELETE /secrets/k
DELETE /secrets/k
POST /configs/create {"Name":"k","Data":"c2VjcmV0"}
GET /configs
POST /networks/create {"Name":"ov","Driver":"overlay","Attachable":true}
? GET /networks/ov
DELETE /networks/ov
GET /swarm/unlockkey
POST /swarm/unlock {"UnlockKey":"x"}
DELETE /services/svc
DELETE /services/svc
? POST /swarm/leave
DELETE /containers/aa?force=1&v=1
"#;

/// The last request. Its answers are not compared: dockerd gives its agent 15 seconds to stop, and answers 500 on a machine that is
/// too busy for that.
const FORCED_LEAVE: &str = "POST /swarm/leave?force=1";

/// Fields of Docker's answers that netd's lack, by the beginning of their path.
const MISSING: &[&str] = &[
    // netd has no bridge, and other layers.
    ".GraphDriver.Data",
    ".HostConfig.MaskedPaths",
    ".HostConfig.ReadonlyPaths",
    ".RegistryConfig.IndexConfigs",
    ".Runtimes",
    "[].IPAM.Config",
    "[].Options.com.docker.network",
    // Counters of the host.
    ".blkio_stats",
    ".cpu_stats.cpu_usage.percpu_usage",
    ".precpu_stats.cpu_usage.percpu_usage",
    ".memory_stats",
];

/// Parts of the paths of fields whose values may differ. Their types may not.
const VARIABLE: &[&str] = &[
    // Times, counters and identities.
    "Created UpdatedAt StartedAt FinishedAt [].Status .Index .Pid .Id EndpointID NetworkID Sandbox JoinTokens TLSInfo",
    // The host, its files and addresses.
    "Hostname HostsPath LogPath ResolvConfPath .Source .Mountpoint Size MemoryBytes AppArmorProfile .Runtime",
    "Addr Gateway PrefixLen Subnet",
    // Defaults of other releases of Docker.
    ".Engine. CgroupnsMode NetworkMode OomKillDisable RestartPolicy.Name Mounts[].Mode",
];

#[test]
fn answers_are_those_of_dockers_own_daemon() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    let lab = Lab::started(Spec {
        mode: Mode::Plain,
        ..Spec::new(&Spec::unique_name("compare"), 1)
    })?;
    let archive = lab.file("web.tar");
    image::write("web:1", &archive)?;
    let docker = Dockerd::start(&lab)?;
    docker.load(&archive)?;
    lab.netctl("n1", &["image", "load", &archive.display().to_string()])?;
    let mut differences = Vec::new();
    for line in REQUESTS.trim().lines() {
        let (is_free, request) = match line.strip_prefix("? ") {
            Some(request) => (true, request),
            None => (false, line),
        };
        let expected = ask(&docker.socket(), request)?;
        let answer = ask(&lab.socket("n1"), request)?;
        let found = difference(&expected, &answer, is_free);
        differences.extend(found.map(|found| format!("{request}\n  {found}")));
    }
    ask(&docker.socket(), FORCED_LEAVE)?;
    assert_eq!(ask(&lab.socket("n1"), FORCED_LEAVE)?, (200, Value::Null));
    logs::compare(&lab, &docker)?;
    docker.stop()?;
    ensure!(differences.is_empty(), "{}", differences.join("\n"));
    lab.down()
}

/// Sends `METHOD PATH BODY`; returns the status and the answer, which is null if it is no JSON.
pub(crate) fn ask(socket: &Path, request: &str) -> Result<(u16, Value)> {
    let (method, rest) = request.split_once(' ').context("a method and a path")?;
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let path = path
        .replace('"', "%22")
        .replace('{', "%7B")
        .replace('}', "%7D");
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(wait::scaled(LIMIT)))?;
    let more = format!(
        "Connection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n",
        body.len()
    );
    http::write_request(&mut stream, method, &format!("/v1.41{path}"), &more)?;
    stream.write_all(body.as_bytes())?;
    let answer =
        http::read_response(&mut BufReader::new(stream)).with_context(|| request.to_owned())?;
    Ok((
        answer.status,
        serde_json::from_slice(&answer.body).unwrap_or_default(),
    ))
}

fn difference(expected: &(u16, Value), answer: &(u16, Value), is_free: bool) -> Option<String> {
    let ((status, expected), (own_status, own)) = (expected, answer);
    // Later releases of Docker, too, say whose fault it is.
    let is_refined = *status == 500 && (400..500).contains(own_status);
    if status != own_status && !is_refined {
        return Some(format!(
            "status {status}: {expected}, here {own_status}: {own}"
        ));
    }
    if *status >= 400 {
        let text = |answer: &Value| plain(answer["message"].as_str().unwrap_or_default());
        let (expected, own) = (text(expected), text(own));
        let is_same = expected == own || is_refined || is_free && !own.is_empty();
        return (!is_same).then(|| format!("{expected}\n  {own}"));
    }
    let is_part = |field: &str, of: &str| {
        let rest = field.strip_prefix(of);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    let own = fields(own);
    let mut found = Vec::new();
    for (field, expected) in fields(expected) {
        if !MISSING.iter().any(|it| is_part(&field, it)) {
            found.extend(field_difference(
                &field,
                &expected,
                own.get(&field),
                is_free,
            ));
        }
    }
    (!found.is_empty()).then(|| found.join("\n  "))
}

/// Compares the values of a field, which has several if it is inside a list.
fn field_difference(
    field: &str,
    expected: &[&Value],
    own: Option<&Vec<&Value>>,
    is_free: bool,
) -> Option<String> {
    let Some(own) = own else {
        return Some(format!("{field} is missing"));
    };
    // Go writes empty lists and maps as null, and reads null as any type.
    let types = |values: &[&Value]| {
        let values = values.iter().filter(|it| !it.is_null());
        values.map(|it| discriminant(*it)).collect::<HashSet<_>>()
    };
    let scalars = |values: &[&Value]| {
        let values = values
            .iter()
            .filter(|it| !it.is_array() && !it.is_object() && !it.is_null());
        values
            .map(|it| plain(&it.to_string()))
            .collect::<BTreeSet<_>>()
    };
    let is_typed = types(expected).is_empty() || types(own).is_subset(&types(expected));
    let mut variable = VARIABLE.iter().flat_map(|it| it.split(' '));
    let is_variable = is_free || variable.any(|it| field.contains(it));
    let is_same = is_typed && (is_variable || scalars(expected) == scalars(own));
    (!is_same).then(|| format!("{field} is {}, here {}", json!(expected), json!(own)))
}

/// A text without identifiers and letter case.
fn plain(text: &str) -> String {
    let is_id = |word: &&str| {
        let word = word.trim_matches(['"', '(', ')', '[', ']', '.', ',']);
        (word.len() == 64 || word.len() == 25) && word.bytes().all(|it| it.is_ascii_alphanumeric())
    };
    let words = text.split_whitespace();
    let words = words.map(|word| if is_id(&word) { "ID" } else { word });
    words.collect::<Vec<_>>().join(" ").to_lowercase()
}

/// The values of all fields by their paths, such as `.Config.Env[]`.
fn fields(value: &Value) -> BTreeMap<String, Vec<&Value>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    let mut open = vec![(String::new(), value)];
    while let Some((path, value)) = open.pop() {
        for (name, value) in value.as_object().into_iter().flatten() {
            // Objects by identifier.
            let name = if name.len() == 64 { "ID" } else { name };
            open.push((format!("{path}.{name}"), value));
        }
        let items = value.as_array().into_iter().flatten();
        open.extend(items.map(|item| (format!("{path}[]"), item)));
        all.entry(path).or_default().push(value);
    }
    all
}
