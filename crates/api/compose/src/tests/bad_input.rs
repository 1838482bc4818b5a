//! Files as people save them, messages, and limits.

use std::fmt::Write;
use std::path::Path;

use super::{DIRECTORY, Memory, files, options, project, service};
use crate::load;

fn refusal(text: &str) -> String {
    project(text).unwrap_err().to_string()
}

#[test]
fn encodings_and_line_ends_make_no_difference() {
    let text = "services:\n  a:\n    image: x\n    env_file: a.env\n    user: |\n      é\n      b\n#> a.env\nA=é\nB=\"a\nb\"\n";
    let encodings: [fn(&str) -> Vec<u8>; 7] = [
        |it| format!("\u{feff}{it}").into(),
        |it| it.replace('\n', "\r\n").into(),
        |it| it.replace('\n', "\r").into(),
        |it| {
            format!("\u{feff}{it}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
        |it| {
            format!("\u{feff}{it}")
                .encode_utf16()
                .flat_map(u16::to_be_bytes)
                .collect()
        },
        |it| it.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        |it| it.chars().map(|it| u8::try_from(it).unwrap()).collect(),
    ];
    for encode in encodings {
        let saved = files(text).into_iter();
        let saved = saved.map(|(path, it)| (path, encode(str::from_utf8(&it).unwrap())));
        let loaded = load(&options(), &saved.collect::<Memory>()).unwrap();
        assert_eq!(loaded.to_json(), project(text).unwrap().to_json());
    }
}

#[test]
fn a_refusal_names_file_line_and_cause() {
    for (text, message) in [
        (
            "services:\n  a:\n\timage: x\n",
            "compose.yaml:3: a tab indents this line",
        ),
        (
            "services:\n  a:\n    image: x\n    image: y\n",
            "compose.yaml:4: key \"image\" is already on line 3",
        ),
        (
            "services:\n  a: {image: x}\n\0  b: {}\n",
            "compose.yaml:3: the file has a NUL",
        ),
        ("services:\n  a: [\n", "compose.yaml:3: invalid YAML"),
        (
            "services:\n  a:\n    image:\u{a0}x\n    user: y\n",
            "compose.yaml:3: this line has a no-break space",
        ),
        ("# nothing\n", "compose.yaml: the file is empty"),
        (
            "- a\n",
            "compose.yaml:1: the file: expected a mapping, found a list",
        ),
        (
            "x: &x [*x]\n",
            "compose.yaml:1: an alias refers to the value that it is part of",
        ),
        (
            "service: {}\n",
            "compose.yaml:1: unknown key \"service\": did you mean \"services\"?",
        ),
        (
            "include: [b.yml]\n#> b.yml\n\ninclude: [b.yml]\n",
            "b.yml:2: cycle of include: b.yml -> b.yml",
        ),
        (
            "#> other\n",
            "no compose.yaml or docker-compose.yml in /project",
        ),
    ] {
        assert!(refusal(text).starts_with(message), "{}", refusal(text));
    }
    for (keys, message) in [
        (
            "enviroment: []",
            "unknown key \"enviroment\": did you mean \"environment\"?",
        ),
        (
            "deploy: {replica: 1}",
            "unknown key \"replica\": did you mean \"replicas\"?",
        ),
        (
            "depends_on: [aa]",
            "unknown service \"aa\": did you mean \"a\"?",
        ),
        ("depends_on: [a]", "cycle of depends_on: a -> a"),
        ("ports: 80", "ports: expected a list, found \"80\""),
        ("user: !vault a", "the only tags are"),
        ("command: a && b", "`&` in a command is not supported"),
        ("volumes: ['/a:/b:r0']", "unknown option of a mount \"r0\""),
        ("user: '${U:?set U}'", "variable U is required: set U"),
        ("env_file: a.env", "cannot read a.env"),
    ] {
        let refusal = refusal(&service(keys));
        assert!(
            refusal.starts_with(&format!("compose.yaml:2: {message}")),
            "{refusal}"
        );
    }
}

#[test]
fn several_problems_are_listed_at_once() {
    let text = "services:\n  b: {imag: x}\n  a: {image: x, tty: maybe}\n";
    let lines: Vec<_> = project(text)
        .unwrap_err()
        .0
        .iter()
        .map(|it| it.at.line)
        .collect();
    assert_eq!(lines, [2, 3]);
    let many: String = (0..100).map(|it| format!("key{it}: 1\n")).collect();
    assert_eq!(project(&many).unwrap_err().0.len(), 20);
}

#[test]
fn a_file_of_variables_is_never_quoted() {
    let text = service("env_file: a.env") + "#> a.env\nA=\"a\nb\"\n\nhunter2 hunter2\n";
    let refusal = refusal(&text);
    assert!(
        refusal.starts_with("a.env:4: ") && !refusal.contains("hunter2"),
        "{refusal}"
    );
}

#[test]
fn the_rest_of_a_password_is_not_shown_as_a_variable() {
    let text = service("env_file: a.env") + "#> a.env\nA=pa$hunter2\n";
    let warning = project(&text).unwrap().warnings[0].to_string();
    assert!(warning.starts_with("a.env:1: ") && !warning.contains("hunter2"));
}

#[test]
fn values_that_change_are_warned_of() {
    for (keys, warning) in [
        ("environment: {A: 1.10}", "reads this value as a number"),
        ("user: $U", "variable U is not set"),
        (
            "volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1777}}]",
            "mode 1777 is decimal, and means 03361",
        ),
    ] {
        let warnings = project(&service(keys)).unwrap().warnings;
        assert!(
            matches!(&warnings[..], [it] if it.text.contains(warning) && it.at.line == 2),
            "{warnings:?}"
        );
    }
}

#[test]
fn a_default_file_is_found_above_the_working_directory() {
    let mut options = options();
    options.directory = Path::new(DIRECTORY).join("below");
    let text = service("build: ., user: $U") + "#> .env\nU=me\n";
    let loaded = load(&options, &files(&text)).unwrap().to_json();
    assert_eq!(loaded["services"]["a"]["build"]["context"], DIRECTORY);
    assert_eq!(loaded["services"]["a"]["user"], "me");
}

#[test]
fn a_named_service_activates_its_profiles() {
    let mut options = options();
    options.services = vec!["a".to_owned()];
    let text = service("profiles: [p], depends_on: [b]") + "  b: {image: x, profiles: [p]}\n";
    let loaded = load(&options, &files(&text)).unwrap().to_json();
    assert_eq!(loaded["services"].as_object().unwrap().len(), 2);
}

#[test]
fn bombs_meet_a_limit() {
    let levels = |first: &str, line: &dyn Fn(usize, usize) -> String| {
        let lines = (1..28).map(|it| line(it, it - 1));
        first.to_owned() + &lines.collect::<String>()
    };
    let mut ranges = "services:\n  a:\n    ports:\n".to_owned();
    (1..100).for_each(|it| writeln!(ranges, "      - {it}-65535").unwrap());
    let chain = (0..40).map(|it| format!("  s{it}: {{extends: s{}}}\n", it + 1));
    for bomb in [
        levels("x-0: &a0 a\n", &|it, last| {
            format!("x-{it}: &a{it} [*a{last}, *a{last}, *a{last}]\n")
        }),
        levels("x-0: &a0 a\n", &|it, last| {
            format!("x-{it}: &a{it} [[[*a{last}]]]\n")
        }),
        levels("services: {}\n#> .env\nA0=a\n", &|it, last| {
            format!("A{it}=$A{last}$A{last}$A{last}\n")
        }),
        levels(
            "include: [27.yml]\n#> 0.yml\nservices: {}\n",
            &|it, last| format!("#> {it}.yml\ninclude: [{last}.yml, {last}.yml]\n"),
        ),
        format!(
            "x-a: &a {}\nx-b: [{}]\n",
            "a".repeat(100_000),
            "*a,".repeat(1000)
        ),
        format!("x-a: {}\n", "[".repeat(100)),
        format!("{}a\n", "- ".repeat(100_000)),
        format!("[{}]\n", "a,".repeat(200_000)),
        format!("x-a: {}{}\n", "${A:-".repeat(10_000), "}".repeat(10_000)),
        "#".repeat(2 << 20),
        format!("services:\n{}", chain.collect::<String>()),
        format!("#> .env\n{}", "a=''".repeat(200_000)),
        ranges,
    ] {
        let refusal = refusal(&bomb);
        assert!(
            refusal.contains("limit exceeded"),
            "{bomb:.60}: {refusal:.200}"
        );
    }
}

#[test]
fn a_thousand_services_are_within_the_limits() {
    let mut text = "x-a: &a {image: x, environment: [A=1, B=2], deploy: {labels: [a=b]}}\nservices:\n  s0: *a\n".to_owned();
    for number in 1..1000 {
        let keys = format!("ports: ['{number}:80'], depends_on: [s{}]", number - 1);
        writeln!(text, "  s{number}: {{<<: *a, {keys}}}").unwrap();
    }
    assert_eq!(super::deploy(&text).unwrap().services[999].key, "s999");
}

#[test]
fn an_unset_variable_in_a_mount_or_port_is_refused() {
    let base = "#> b.yaml\nservices: {b: {ports: ['$U:80']}}\n";
    for (text, place) in [
        (service("volumes: ['${U}/db:/data']"), "compose.yaml:2"),
        (
            service("volumes: [{type: bind, source: /srv/$U, target: /d}]"),
            "compose.yaml:2",
        ),
        (service("tmpfs: /run/$U"), "compose.yaml:2"),
        (service("ports: ['${V:-$U}:80']"), "compose.yaml:2"),
        (
            service("ports: [{target: 80, published: $U}]"),
            "compose.yaml:2",
        ),
        (
            service("volumes: ['d:/d']") + "volumes: {d: {name: d$U}}",
            "compose.yaml:3",
        ),
        (
            service("extends: {file: b.yaml, service: b}") + base,
            "b.yaml:1",
        ),
    ] {
        let refusal = project(&text).unwrap_err().to_string();
        let expected = format!("{place}: variable U is required");
        assert!(refusal.starts_with(&expected), "{text}: {refusal}");
    }
    for keys in [
        "volumes: ['/srv${U:-}:/data', '/a${U:+b}:/a', '/$$U:/b']",
        "ports: ['${U-80}:80']",
        "labels: {ports: $U}",
    ] {
        project(&service(keys)).unwrap();
    }
}
