//! Seccomp profiles in Docker's format: that of the runtime specification, with rules that depend on the container's
//! capabilities, the architecture and the kernel.

use model::spec::Capabilities;
use serde::de::Error as _;
use serde::{Deserialize, Serialize};
use serde_json::{Error, Value, json};

use super::EPERM;

const ACTIONS: &str = "ALLOW ERRNO KILL KILL_PROCESS KILL_THREAD LOG NOTIFY TRACE TRAP";
const OPERATORS: &str = "EQ GE GT LE LT MASKED_EQ NE";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    default_errno_ret: Option<u32>,
    architectures: Option<Vec<String>>,
    arch_map: Option<Vec<Family>>,
    flags: Option<Vec<String>>,
    listener_path: Option<String>,
    listener_metadata: Option<String>,
    syscalls: Option<Vec<Rule>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Family {
    architecture: String,
    sub_architectures: Option<Vec<String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    names: Option<Vec<String>>,
    action: String,
    errno_ret: Option<u32>,
    args: Option<Vec<Argument>>,
    includes: Option<Conditions>,
    excludes: Option<Conditions>,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    #[serde(default)]
    index: u8,
    #[serde(default)]
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Conditions {
    caps: Option<Vec<String>>,
    arches: Option<Vec<String>>,
    min_kernel: Option<String>,
}

/// The filter for a container with these capabilities, on a host with these architectures.
pub(super) fn translate(text: &str, capabilities: u64, own: &[&str]) -> Result<Value, Error> {
    let profile: Profile = serde_json::from_str(text)?;
    let default = action(&profile.default_action, profile.default_errno_ret)?;
    let mut architectures = profile.architectures.unwrap_or_default();
    let families = profile.arch_map.unwrap_or_default();
    if !architectures.is_empty() && !families.is_empty() {
        return Err(Error::custom("it has both architectures and archMap"));
    }
    for family in families {
        if own.first() == Some(&&*family.architecture) {
            architectures.push(family.architecture);
            architectures.extend(family.sub_architectures.unwrap_or_default());
        }
    }
    let mut rules = Vec::new();
    for rule in profile.syscalls.unwrap_or_default() {
        let (word, errno) = action(&rule.action, rule.errno_ret)?;
        let arguments = rule.args.unwrap_or_default();
        for argument in &arguments {
            expect(&argument.op, "SCMP_CMP_", OPERATORS)?;
            if argument.index > 5 {
                return Err(Error::custom("the index of an argument is above 5"));
            }
        }
        let names = rule.name.into_iter().chain(rule.names.unwrap_or_default());
        let names: Vec<_> = names.filter(|it| !it.is_empty()).collect();
        let includes = rule.includes.unwrap_or_default().test(capabilities)?;
        let excludes = rule.excludes.unwrap_or_default().test(capabilities)?;
        let applies = !includes.contains(&false) && !excludes.contains(&true);
        // libseccomp refuses a rule that repeats the default.
        if applies && !names.is_empty() && (word, errno) != default {
            let rule =
                json!({"names": names, "action": word, "errnoRet": errno, "args": arguments});
            rules.push(without_nulls(rule));
        }
    }
    Ok(without_nulls(json!({
        "defaultAction": default.0,
        "defaultErrnoRet": default.1,
        "architectures": architectures,
        "flags": profile.flags,
        "listenerPath": profile.listener_path,
        "listenerMetadata": profile.listener_metadata,
        "syscalls": rules,
    })))
}

/// An action with its error number, if it takes one.
fn action(word: &str, errno: Option<u32>) -> Result<(&str, Option<u32>), Error> {
    expect(word, "SCMP_ACT_", ACTIONS)?;
    let has_errno = ["SCMP_ACT_ERRNO", "SCMP_ACT_TRACE"].contains(&word);
    Ok((word, has_errno.then(|| errno.unwrap_or(EPERM))))
}

fn expect(word: &str, prefix: &str, known: &str) -> Result<(), Error> {
    let rest = word.strip_prefix(prefix);
    if known.split(' ').any(|it| Some(it) == rest) {
        return Ok(());
    }
    Err(Error::custom(format!("unknown word {word:?}")))
}

fn without_nulls(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, it| !it.is_null());
    }
    object
}

impl Conditions {
    /// Whether each condition holds. Each capability is one, and all architectures together are one.
    fn test(self, capabilities: u64) -> Result<Vec<bool>, Error> {
        let has = |name: &String| {
            Capabilities::names(capabilities).any(|it| name.strip_prefix("CAP_") == Some(it))
        };
        let mut results: Vec<_> = self.caps.iter().flatten().map(has).collect();
        let arches = self.arches.filter(|it| !it.is_empty());
        results.extend(arches.map(|all| all.iter().any(|it| it == architecture())));
        if let Some(text) = self.min_kernel.filter(|it| !it.is_empty()) {
            let wanted = version(&text);
            let wanted = wanted.ok_or_else(|| Error::custom(format!("minKernel {text:?}")))?;
            let own = version(&rustix::system::uname().release().to_string_lossy());
            results.push(own >= Some(wanted));
        }
        Ok(results)
    }
}

/// Go's name for this host's architecture.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

fn version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(|it: char| !it.is_ascii_digit());
    Some((numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_depend_on_capabilities_architecture_and_kernel() {
        let rule = |name: &str, key: &str, conditions: Value| json!({"name": name, "action": "SCMP_ACT_ALLOW", key: conditions});
        let profile = json!({
            "defaultAction": "SCMP_ACT_ERRNO",
            "archMap": [{"architecture": "A", "subArchitectures": ["B"]}, {"architecture": "C", "subArchitectures": null}],
            "syscalls": [
                rule("a", "includes", json!({"caps": ["CAP_CHOWN"], "arches": ["z80", architecture()], "minKernel": "4.8"})),
                rule("b", "includes", json!({"caps": ["CAP_CHOWN", "CAP_KILL"]})),
                rule("c", "includes", json!({"minKernel": "99.0"})),
                rule("d", "excludes", json!({"caps": ["CAP_CHOWN", "CAP_KILL"]})),
                rule("e", "excludes", json!({"arches": ["z80"]})),
                {"names": ["f"], "action": "SCMP_ACT_ERRNO"},
            ],
        });
        let filter = translate(&profile.to_string(), 1, &["A"]).unwrap();
        assert_eq!(filter["architectures"], json!(["A", "B"]));
        let rules = filter["syscalls"].as_array().unwrap();
        let names: Vec<_> = rules.iter().map(|it| &it["names"][0]).collect();
        assert_eq!(names, ["a", "e"]);
        for bad in ["", "{}", r#"{"defaultAction": "ALLOW"}"#] {
            assert!(translate(bad, 0, &[]).is_err(), "{bad}");
        }
    }
}
