use super::*;
use clap::CommandFactory;

#[test]
fn the_command_line_is_consistent() {
    help::command().debug_assert();
}

#[test]
fn the_socket_is_taken_from_the_nearest_place() {
    let both = |name: &str| Some(OsString::from(format!("/{name}")));
    let netd = |name: &str| (name == "NETD_SOCKET").then(|| "/netd".into());
    let empty = |_: &str| Some(OsString::new());
    assert_eq!(socket(&["--socket", "/typed"], both), "/typed");
    assert_eq!(socket(&[], both), "/NETD_HOST");
    let sockets = |name: &str| both(name).filter(|_| name != "NETD_HOST");
    assert_eq!(socket(&[], sockets), "/NETCTL_SOCKET");
    assert_eq!(socket(&[], netd), "/netd");
    assert_eq!(socket(&[], empty), api::path::SOCKET);
    assert_eq!(socket(&[], |_| None), api::path::SOCKET);
}

#[test]
fn the_socket_may_be_named_behind_the_verb() {
    let args = Args::try_parse_from(["netctl", "vip", "ls", "--socket", "/x"]).unwrap();
    assert_eq!(args.socket, [PathBuf::from("/x")]);
}

#[test]
fn what_cannot_be_meant_is_refused() {
    for line in [
        "",
        "vip",
        "vip inspect",
        "network inspect --format json",
        "network ls extra",
        "network ls -q --format json",
        "flow ls --state open",
        "flow ls --client nowhere",
        "port ls --protocol sctp",
        "status --watch",
        "port inspect 80",
        "endpoint drain",
        "endpoint ready web-1 web-2",
        "endpoint drain web-1 --node n1",
        "member leave n1",
        "convergence ls",
        "dns query",
        "dns query web --type",
        "key",
    ] {
        let words = ["netctl"].into_iter().chain(line.split_whitespace());
        let error = Args::try_parse_from(words).unwrap_err();
        assert_eq!(error.exit_code(), 2, "{line:?}");
    }
}

#[test]
fn a_template_that_is_none_is_refused_before_anything_is_asked() {
    let check = |line: &str| check_format(&Args::command().get_matches_from(line.split(' ')));
    for command in [
        "vip ls",
        "status",
        "traffic",
        "key rotate",
        "task logs a",
        "stack deploy",
        "stack rm a",
    ] {
        assert!(
            check(&format!("netctl {command} --format {{{{.ID")).is_err(),
            "{command}"
        );
    }
    for line in [
        "netctl traffic --format dot",
        "netctl stack config",
        "netctl service rm a",
    ] {
        assert!(check(line).is_ok(), "{line}");
    }
}

fn socket(typed: &[&str], variable: impl Fn(&str) -> Option<OsString>) -> String {
    let words = ["netctl", "status"].iter().chain(typed);
    let socket = Args::try_parse_from(words)
        .unwrap()
        .named_socket(variable)
        .unwrap_or_else(|| api::path::SOCKET.into());
    socket.into_os_string().into_string().unwrap()
}
