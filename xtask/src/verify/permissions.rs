//! Restricts unsafe code: to the eBPF programs, the kernel modules of `dataplane`, `unsafe impl` in
//! `abi`, and a test that replaces a function of the C library. Everywhere else the compiler must
//! forbid it, which this module checks. Also restricts the removal of directories to `mounts`.

use std::path::Path;

use anyhow::Result;

use crate::workspace::Workspace;

/// The required attribute of crate roots by path prefix; the first match applies.
const STATED: &[(&str, Option<&str>)] = &[
    ("ebpf", None),
    ("crates/core/abi", None),
    ("crates/core/dataplane", Some("#![deny(unsafe_code)]")),
    ("", Some("#![forbid(unsafe_code)]")),
];

/// Other paths with unsafe code.
const OPEN: &[&str] = &[
    "ebpf",
    "crates/core/dataplane/src/kernel",
    "tests/tests/managers/entropy.rs",
];

/// The path where only `unsafe impl` is allowed: traits of external crates for our types.
const IMPLEMENTATIONS: &str = "crates/core/abi/src";

/// Checks all Rust sources.
pub(super) fn check(workspace: &Workspace) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    for source in workspace.sources()? {
        if source.extension().is_none_or(|extension| extension != "rs") {
            continue;
        }
        let Some(text) = workspace.text(&source)? else {
            continue;
        };
        findings.extend(statement(&source, &text));
        findings.extend(removal(&source, &text));
        if !OPEN.iter().any(|open| source.starts_with(open)) {
            findings.extend(unsafe_uses(&source, &text));
        }
    }
    Ok(findings)
}

/// A removal in the product that would descend into mounts.
fn removal(source: &Path, text: &str) -> Option<String> {
    let is_product = ["crates", "netd"].iter().any(|it| source.starts_with(it));
    let code = text.split("\nmod tests {").next().unwrap_or_default();
    let is_test = source.to_string_lossy().contains("test");
    (is_product && !is_test && code.contains("remove_dir_all("))
        .then(|| format!("{}: use `mounts::remove_tree`", source.display()))
}

/// The missing attribute of a crate root.
fn statement(source: &Path, text: &str) -> Option<String> {
    if !is_crate_root(source) {
        return None;
    }
    let (_, stated) = STATED.iter().find(|(place, _)| source.starts_with(place))?;
    let stated = (*stated)?;
    (!text.lines().any(|line| line == stated))
        .then(|| format!("{}: no `{stated}`", source.display()))
}

/// Whether the file is the root of a library or binary. For test programs, see [`unsafe_uses`].
fn is_crate_root(source: &Path) -> bool {
    let within = |directory: &str| {
        source
            .parent()
            .is_some_and(|parent| parent.ends_with(directory))
    };
    let named = source.ends_with("src/lib.rs") || source.ends_with("src/main.rs");
    named || within("src/bin")
}

/// Forbidden uses of unsafe code.
fn unsafe_uses(source: &Path, text: &str) -> Vec<String> {
    let implementations = source.starts_with(IMPLEMENTATIONS);
    text.lines()
        .enumerate()
        .filter(|(_, line)| match unsafe_what(line) {
            Some("impl") => !implementations,
            what => what.is_some(),
        })
        .map(|(index, _)| {
            format!(
                "{}:{}: unsafe code has no place here",
                source.display(),
                index + 1
            )
        })
        .collect()
}

/// The word after `unsafe` in a line of code.
fn unsafe_what(line: &str) -> Option<&str> {
    let code = line.split("//").next().unwrap_or_default();
    if code.contains(concat!("#[", "unsafe(")) {
        return Some("attribute");
    }
    let mut words = code
        .split_whitespace()
        .skip_while(|word| *word != "unsafe")
        .skip(1);
    words
        .next()
        .filter(|next| ["{", "fn", "impl", "trait", "extern"].contains(next))
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORBID: &str = "#![forbid(unsafe_code)]\n";

    #[test]
    fn crate_roots_need_the_attribute_of_their_path() {
        assert_eq!(statement(Path::new("netd/src/main.rs"), FORBID), None);
        assert!(statement(Path::new("netd/src/main.rs"), "").is_some());
        assert!(statement(Path::new("integration/src/bin/lab.rs"), "").is_some());
        assert!(statement(Path::new("crates/core/dataplane/src/lib.rs"), FORBID).is_some());
        assert_eq!(statement(Path::new("ebpf/src/main.rs"), ""), None);
        assert_eq!(statement(Path::new("netd/src/config.rs"), ""), None);
    }

    #[test]
    fn the_product_does_not_call_remove_dir_all() {
        let code = "fs::remove_dir_all(path)";
        assert!(removal(Path::new("netd/src/state.rs"), code).is_some());
        assert!(removal(Path::new("netd/src/state/tests.rs"), code).is_none());
    }

    #[test]
    fn unsafe_in_comments_is_ignored() {
        let keyword = "unsafe";
        assert_eq!(
            unsafe_what(&format!("let x = {keyword} {{ f() }};")),
            Some("{")
        );
        assert_eq!(unsafe_what(&format!("// {keyword} fn")), None);
        assert_eq!(unsafe_what(&format!("#![forbid({keyword}_code)]")), None);
    }

    #[test]
    fn unsafe_impl_is_allowed_in_abi_only() {
        let implementation = concat!("un", "safe impl Pod for X {}");
        assert!(unsafe_uses(Path::new("crates/core/abi/src/pod.rs"), implementation).is_empty());
        assert_eq!(
            unsafe_uses(Path::new("netd/src/main.rs"), implementation).len(),
            1
        );
        let function = concat!("un", "safe fn f() {}");
        assert_eq!(
            unsafe_uses(Path::new("crates/core/abi/src/pod.rs"), function).len(),
            1
        );
    }
}
