//! Rejects import cycles between the top modules of a crate, and between those of `control::command`.
//!
//! An import is a path that starts at the crate root, by `crate::` or by enough `super::`. Names
//! that the root imports from a module count for that module. Test code and comments do not count.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::workspace::Workspace;

/// Crate directories with the modules that are still part of a cycle. Entries may only be removed.
const KNOWN: &[(&str, &str)] = &[
    ("crates/api/api", "probe trace"),
    (
        "crates/api/docker",
        "archive build container data events exec image logs network node server service swarm system \
         task usage volume",
    ),
    (
        "crates/core/swim",
        "cluster member_table membership message_queue start transport wire",
    ),
    (
        "crates/cluster/raft",
        "elections leader leadership log manager poll pre_vote proposals rekey",
    ),
    (
        "crates/cluster/rpc",
        "blobs connection frames join message server session task_logs tunnel",
    ),
    (
        "crates/host/runtime",
        "container executor files health logging running",
    ),
    (
        "crates/host/shim",
        "container enter exec process supervisor",
    ),
    (
        "ebpf",
        "action answer balance deliver drops encapsulation flows fragments global icmp link \
         loads maps mesh node recent rewrite route size skb socket trace vip",
    ),
    ("integration", "command netns process"),
];

/// A module that is as large as a crate, and is checked like one.
const COMMANDS: &str = "crates/cluster/control/src/command";

/// For each top module, the modules that it imports, with the first file that does.
type Graph = BTreeMap<String, BTreeMap<String, PathBuf>>;

/// Source files by their paths below `src`.
type Sources = BTreeMap<PathBuf, String>;

/// Checks all crates.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut crates: BTreeMap<String, Sources> = BTreeMap::new();
    for source in workspace.sources()? {
        let path = source.to_string_lossy();
        if let Some((directory, file)) = path.split_once("/src/")
            && file.ends_with(".rs")
            && let Some(text) = workspace.text(&source)?
        {
            if let Some((file, text)) = as_part_of_commands(&path, &text) {
                crates
                    .entry(COMMANDS.to_owned())
                    .or_default()
                    .insert(file, text);
            }
            let sources = crates.entry(directory.to_owned()).or_default();
            sources.insert(file.into(), text);
        }
    }
    let mut findings = Vec::new();
    for (directory, sources) in &crates {
        let known = KNOWN.iter().filter(|(known, _)| known == directory);
        let known = known.flat_map(|(_, modules)| modules.split_whitespace());
        judge(directory, &graph(sources), &known.collect(), &mut findings);
    }
    Ok(findings)
}

/// A file of [`COMMANDS`] as it would be if that module were a crate.
fn as_part_of_commands(path: &str, text: &str) -> Option<(PathBuf, String)> {
    let file = match path.strip_prefix(COMMANDS)? {
        ".rs" => "lib.rs",
        file => file.strip_prefix('/')?,
    };
    let text = text.replace("crate::", "control::");
    Some((file.into(), text.replace("control::command::", "crate::")))
}

fn judge(directory: &str, graph: &Graph, known: &BTreeSet<&str>, findings: &mut Vec<String>) {
    for module in graph.keys().map(String::as_str) {
        match shortest_cycle(graph, module) {
            Some(cycle) if !known.contains(module) => {
                let step = |pair: &[&str]| {
                    let file = &graph[pair[0]][pair[1]];
                    format!("{} imports {}", file.display(), pair[1])
                };
                let steps: Vec<_> = cycle.windows(2).map(step).collect();
                let steps = steps.join(", ");
                let error = format!("{directory}: `{module}` is in a cycle: {steps}");
                findings.push(error);
            }
            None if known.contains(module) => findings.push(format!(
                "{directory}: `{module}` is in no cycle: remove it from the known ones"
            )),
            Some(_) | None => {}
        }
    }
}

/// The shortest chain of imports from `start` back to it, with `start` at both ends.
fn shortest_cycle<'a>(graph: &'a Graph, start: &'a str) -> Option<Vec<&'a str>> {
    let mut seen = BTreeSet::new();
    let mut chains = VecDeque::from([vec![start]]);
    while let Some(chain) = chains.pop_front() {
        for next in graph[*chain.last()?].keys() {
            let longer = [&chain[..], &[next]].concat();
            if next == start {
                return Some(longer);
            }
            if seen.insert(next) {
                chains.push_back(longer);
            }
        }
    }
    None
}

fn graph(sources: &Sources) -> Graph {
    let code = sources.iter().map(|(file, text)| {
        let code = production(text);
        (module_path(file), file, code)
    });
    let tests = test_modules(sources);
    let is_test = |path: &[String]| tests.iter().any(|it| path.starts_with(it));
    let (roots, files): (Vec<_>, Vec<_>) = code
        .filter(|(path, ..)| !is_test(path))
        .partition(|(path, ..)| path.is_empty());
    let mut graph: Graph = files
        .iter()
        .map(|(path, ..)| (path[0].clone(), BTreeMap::new()))
        .collect();
    let mut owners = BTreeMap::new();
    for (.., code) in &roots {
        let imports = root_imports(code).into_iter();
        owners.extend(imports.filter(|(_, module)| graph.contains_key(*module)));
    }
    let modules: Vec<_> = graph.keys().cloned().collect();
    owners.extend(modules.iter().map(|it| (it.as_str(), it.as_str())));
    for (path, file, code) in &files {
        let used = from_root(code, path.len());
        let others = used.iter().filter_map(|name| owners.get(name));
        let imports = graph.entry(path[0].clone()).or_default();
        for other in others.filter(|other| **other != path[0]) {
            let entry = imports.entry((*other).to_owned());
            entry.or_insert_with(|| (*file).clone());
        }
    }
    graph
}

/// The modules in files of their own that only tests compile.
fn test_modules(sources: &Sources) -> Vec<Vec<String>> {
    let mut modules = Vec::new();
    for (file, text) in sources {
        for item in text.split("#[cfg(test)]\n").skip(1) {
            let line = item.lines().next().and_then(|it| it.strip_suffix(';'));
            if let Some((_, name)) = line.and_then(|it| it.split_once("mod ")) {
                modules.push([module_path(file), vec![name.to_owned()]].concat());
            }
        }
    }
    modules
}

/// The module of a file; empty for the crate root.
fn module_path(file: &Path) -> Vec<String> {
    let file = file.with_extension("");
    let mut path: Vec<String> = file.iter().map(|it| it.to_string_lossy().into()).collect();
    if path == ["lib"] || path == ["main"] || path.last().is_some_and(|it| it == "mod") {
        path.pop();
    }
    path
}

/// A source without comment lines, and without its top-level items for tests.
fn production(text: &str) -> String {
    let mut code = String::new();
    let mut is_test = false;
    for line in text.lines() {
        if is_test {
            is_test = line.starts_with(' ') || !line.ends_with([';', '}']);
        } else if line == "#[cfg(test)]" {
            is_test = true;
        } else if !line.trim_start().starts_with("//") {
            code.push_str(line);
            code.push('\n');
        }
    }
    code
}

/// The names that the crate root imports, with the first segment of their paths.
fn root_imports(code: &str) -> Vec<(&str, &str)> {
    let mut imports = Vec::new();
    for statement in code.split(';') {
        let words = statement.split(|c| !is_word(c)).filter(|it| !it.is_empty());
        let words = words.skip_while(|word| *word != "use").skip(1);
        let mut words = words.filter(|word| !["self", "crate"].contains(word));
        if let Some(module) = words.next() {
            imports.extend(words.map(|name| (name, module)));
        }
    }
    imports
}

/// The names in the crate root that a module at this depth refers to.
fn from_root(code: &str, depth: usize) -> Vec<&str> {
    let mut names = Vec::new();
    for prefix in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in code.match_indices(&prefix) {
            if !code[..at].ends_with(is_word) {
                names.extend(first_segments(&code[at + prefix.len()..]));
            }
        }
    }
    names
}

/// The first segment of the path that starts `text`, or of each path in a group.
fn first_segments(text: &str) -> Vec<&str> {
    let word = |at: usize| text[at..].trim_start().split(|c| !is_word(c)).next();
    let (mut segments, mut depth) = (Vec::new(), 0);
    if !text.starts_with('{') {
        return word(0).into_iter().collect();
    }
    for (at, character) in text.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 1 && matches!(character, '{' | ',') {
            segments.extend(word(at + 1));
        }
    }
    segments
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cycle_is_found_through_groups_parents_and_the_root() {
        let files = [
            ("lib.rs", "mod a;\npub use c::{One, Two};"),
            ("a.rs", "use crate::{other::{c}, b::B};"),
            ("b/inner.rs", "fn f(_: super::super::Two) {}"),
            ("c/mod.rs", "use super::a;"),
        ];
        assert_eq!(
            findings(&files, &[])[0],
            "x: `a` is in a cycle: a.rs imports b, b/inner.rs imports c, c/mod.rs imports a"
        );
    }

    #[test]
    fn tests_comments_and_inner_modules_make_no_cycle() {
        let files = [
            ("a.rs", "use crate::b;"),
            (
                "b.rs",
                "/// [`crate::a`]\n#[cfg(test)]\nmod tests {\n    use crate::a;\n\n    use crate::a;\n}",
            ),
            ("b/c.rs", "use super::a;\n#[cfg(test)]\nmod kills;"),
            ("b/c/kills.rs", "use crate::a;"),
        ];
        assert!(findings(&files, &[]).is_empty());
        assert_eq!(findings(&files, &["a"]).len(), 1);
    }

    #[test]
    fn known_cycle_may_not_grow() {
        let mut files = vec![("a.rs", "use crate::{b, c};"), ("b.rs", "use crate::a;")];
        assert!(findings(&files, &["a", "b"]).is_empty());
        files.push(("c.rs", "#[cfg(test)]\nmod tests;\nuse crate::b;"));
        assert_eq!(findings(&files, &["a", "b"]).len(), 1);
    }

    fn findings(files: &[(&str, &str)], known: &[&str]) -> Vec<String> {
        let sources = files.iter().map(|&(file, text)| (file.into(), text.into()));
        let known = known.iter().copied().collect();
        let mut findings = Vec::new();
        judge("x", &graph(&sources.collect()), &known, &mut findings);
        findings
    }
}
