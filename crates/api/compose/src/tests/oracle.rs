//! Compares the loader with recorded answers of `docker compose config`.
//!
//! A case in `testdata/cases.txt` begins with `### NAME OPTIONS… VARIABLE=VALUE…`. To record `testdata/answers.txt` again, set
//! `NETD_COMPOSE_ORACLE` to the path of `docker-compose`.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use serde_json::{Map, Value};

use super::{DIRECTORY, Memory, files, options};
use crate::{Options, load};

/// Mappings whose keys and values are the user's.
const FREE: [&str; 7] = [
    "environment",
    "labels",
    "args",
    "options",
    "sysctls",
    "driver_opts",
    "annotations",
];
/// Keys whose empty or false value differs from none.
const EXPLICIT: [&str; 6] = [
    "command",
    "entrypoint",
    "replicas",
    "scale",
    "create_host_path",
    "required",
];

struct Case {
    name: String,
    arguments: Vec<String>,
    options: Options,
    files: Memory,
}

#[test]
fn the_loader_answers_as_docker_compose_does() {
    let (cases, path) = (cases(), testdata("answers.txt"));
    if let Some(program) = env::var_os("NETD_COMPOSE_ORACLE") {
        let line = |it: &Case| format!("{} {}\n", it.name, ask(program.as_ref(), it));
        fs::write(&path, cases.iter().map(line).collect::<String>()).unwrap();
    }
    let answers = fs::read_to_string(path).unwrap();
    assert_eq!(answers.lines().count(), cases.len());
    let mut differences = Vec::new();
    for (case, line) in cases.iter().zip(answers.lines()) {
        let answer = line.strip_prefix(&case.name).unwrap();
        let theirs = normalize(without_inactive(serde_json::from_str(answer).unwrap()), "");
        assert_eq!(
            theirs.is_null(),
            case.name.starts_with("refused-"),
            "{}",
            case.name
        );
        let loaded = load(&case.options, &case.files).map(|it| normalize(it.to_json(), ""));
        if loaded.as_ref().unwrap_or(&Value::Null) != &theirs {
            let ours = loaded.map_or_else(|it| it.to_string(), |it| it.to_string());
            differences.push(format!("{}\n  ours   {ours}\n  theirs {theirs}", case.name));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn the_canonical_file_loads_as_the_same_project() {
    for case in cases().iter().filter(|it| !it.name.starts_with("refused-")) {
        let project = load(&case.options, &case.files).unwrap();
        let text = project.to_yaml();
        let options = Options {
            name: None,
            profiles: vec!["*".to_owned()],
            ..options()
        };
        let again = load(&options, &files(&text)).map(|it| it.to_json());
        assert_eq!(again, Ok(project.to_json()), "{}: {text}", case.name);
    }
}

pub(super) fn testdata(name: &str) -> std::path::PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("testdata")
        .join(name)
}

fn cases() -> Vec<Case> {
    let text = fs::read_to_string(testdata("cases.txt")).unwrap();
    let applied = fs::read_to_string(testdata("applied.txt")).unwrap();
    let text = format!("{text}### applied-keys --profile p\n{applied}");
    let case = |text: &str| {
        let (header, text) = text.split_once('\n').unwrap();
        let mut words = header.split(' ').map(str::to_owned);
        let mut case = Case {
            name: words.next().unwrap(),
            arguments: Vec::new(),
            options: options(),
            files: files(text),
        };
        while let Some(word) = words.next() {
            if let Some((name, value)) = word.split_once('=') {
                case.options
                    .environment
                    .insert(name.to_owned(), value.to_owned());
                continue;
            } else if word == "unnamed" {
                case.options.name = None;
                continue;
            }
            let value = words.next().unwrap();
            match word.as_str() {
                "-f" => case.options.files.push((&value).into()),
                "--env-file" => case.options.env_files.push((&value).into()),
                "--project-directory" => case.options.project_directory = Some((&value).into()),
                _ => case.options.profiles.push(value.clone()),
            }
            case.arguments.extend([word, value]);
        }
        case
    };
    text.split("### ").skip(1).map(case).collect()
}

/// The oracle's answer; null for a refusal.
fn ask(program: &Path, case: &Case) -> Value {
    let root = tempfile::tempdir().unwrap();
    let inside = |path: &Path| root.path().join(path.strip_prefix("/").unwrap());
    for (path, content) in &case.files {
        fs::create_dir_all(inside(path.parent().unwrap())).unwrap();
        fs::write(inside(path), content).unwrap();
    }
    let output = Command::new(program)
        .current_dir(inside(DIRECTORY.as_ref()))
        .env_clear()
        .envs(&case.options.environment)
        .args(case.options.name.iter().flat_map(|it| ["-p", it]))
        .args(&case.arguments)
        .args(["config", "--format", "json"])
        .output()
        .unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    serde_json::from_str(&text.replace(root.path().to_str().unwrap(), "")).unwrap_or_default()
}

/// Docker Compose keeps optional dependencies on inactive services, and then cannot load its own output.
fn without_inactive(mut project: Value) -> Value {
    let active = project["services"].clone();
    let services = project.get_mut("services").and_then(Value::as_object_mut);
    for (_, service) in services.into_iter().flatten() {
        if let Some(Value::Object(all)) = service.get_mut("depends_on") {
            all.retain(|name, _| active.get(name).is_some());
        }
    }
    project
}

/// Removes what Go's encoder adds or leaves out: zero values, extensions, doubled `$` in keys, and capitals in block limits.
fn normalize(value: Value, parent: &str) -> Value {
    if let Value::Array(items) = value {
        return items.into_iter().map(|it| normalize(it, parent)).collect();
    }
    let Value::Object(entries) = value else {
        return value;
    };
    let mut kept = Map::new();
    for (key, value) in entries {
        if FREE.contains(&parent) {
            kept.insert(key.replace("$$", "$"), value);
            continue;
        }
        let value = normalize(value, &key);
        let is_zero = ["null", "false", "0", "\"\"", "\"0\"", "\"0s\"", "[]", "{}"]
            .contains(&value.to_string().as_str());
        let is_explicit =
            parent == "networks" || (EXPLICIT.contains(&key.as_str()) && !value.is_null());
        if !key.starts_with("x-") && (is_explicit || !is_zero) {
            let value = if parent == "networks" && is_zero {
                Value::Null
            } else {
                value
            };
            kept.insert(
                if parent.contains("device") {
                    key.to_lowercase()
                } else {
                    key
                },
                value,
            );
        }
    }
    kept.into()
}
