//! The help of netctl, where clap's attributes cannot express it: groups of commands, headings of a service's options,
//! and a line of its own for each subcommand that several nouns share.

use std::fmt::Write as _;

use clap::{Command, CommandFactory as _};

use super::Args;

const GROUPS: [(&str, &str); 7] = [
    ("Cluster", "cluster node token backup migrate"),
    (
        "Applications",
        "stack service canary task secret config volume",
    ),
    ("Containers", "run exec stats top container image"),
    (
        "Network",
        "network proxy certificate policy route address block port watch",
    ),
    (
        "Monitoring",
        "problems alert ui events status traffic doctor",
    ),
    (
        "Diagnosis of the network",
        "trace vip endpoint flow drop dns member convergence key",
    ),
    ("Other", "completion"),
];

/// Noun, verb and help line of the subcommands that share their definition.
#[rustfmt::skip]
const SHARED_VERBS: [(&str, &str, &str); 26] = [
    ("node", "ls", "List the nodes of the cluster, with their state and availability"),
    ("node", "inspect", "Show the details of nodes"),
    ("service", "ls", "List services, with their replicas, images and ports"),
    ("service", "inspect", "Show the settings and the update state of services"),
    ("task", "ls", "List the tasks of all services"),
    ("task", "inspect", "Show the state, health, mounts and addresses of tasks"),
    ("secret", "ls", "List secrets"),
    ("secret", "inspect", "Show the details of secrets, without their contents"),
    ("secret", "create", "Create an immutable secret from a file"),
    ("secret", "rm", "Remove secrets that no service uses"),
    ("config", "ls", "List configs"),
    ("config", "inspect", "Show the details of configs"),
    ("config", "create", "Create an immutable config from a file"),
    ("config", "rm", "Remove configs that no service uses"),
    ("volume", "ls", "List volumes: of all nodes on a manager, otherwise of this node"),
    ("volume", "inspect", "Show the details of volumes, and the node that has their data"),
    ("image", "ls", "List the images of this node"),
    ("image", "inspect", "Show the details of this node's images"),
    ("network", "ls", "List networks and their subnets"),
    ("network", "inspect", "Show the details of networks"),
    ("vip", "ls", "List the VIPs of services; the connection counters are those of this node only"),
    ("vip", "inspect", "Show the ports and backends of VIPs; the connection counters are those of this node only"),
    ("endpoint", "ls", "List endpoints: the attachments of tasks to networks"),
    ("endpoint", "inspect", "Show the addresses, state and services of endpoints"),
    ("member", "ls", "List the gossip members that this node knows"),
    ("member", "inspect", "Show the details of gossip members"),
];

/// Headings of `service create` and `service update`, with their options. A name also stands for its forms with `-add`
/// and `-rm`, and `*` for any ending.
#[rustfmt::skip]
const SERVICE_HEADINGS: [(&str, &str); 13] = [
    ("Service", "name image on-host mode replicas label with-registry-auth force"),
    ("Process", "args entrypoint env env-file user group workdir hostname domainname init tty stop-* container-label annotation"),
    ("Ports and networks", "publish route network endpoint-mode algorithm affinity allow-* policy host dns*"),
    ("Data", "mount secret config force-data"),
    ("Placement", "constraint placement-pref replicas-max-per-node"),
    ("Health and restarts", "health-* no-healthcheck restart-*"),
    ("Updates and rollbacks", "update-* rollback-*"),
    ("Jobs", "schedule timezone run-timeout max-concurrent"),
    ("Resources", "limit-* reserve-* generic-resource gpus cpu* memory-* shm-size ulimit oom-score-adj blkio-* device-read-* device-write-*"),
    ("Security", "read-only cap-* privileged security-opt"),
    ("Devices and kernel", "device device-cgroup-rule sysctl pid ipc uts cgroupns"),
    ("Logs", "log-*"),
    ("Waiting", "detach timeout"),
];

/// The command line with its complete help.
pub(crate) fn command() -> Command {
    group_commands(Args::command().mut_subcommands(describe_verbs))
}

fn describe_verbs(noun: Command) -> Command {
    let name = noun.get_name().to_owned();
    noun.mut_subcommands(|verb| {
        let path = (name.as_str(), verb.get_name());
        let shared = SHARED_VERBS.iter().find(|row| (row.0, row.1) == path);
        match (path, shared) {
            (_, Some((_, _, line))) => verb.about(*line),
            (("service", "create" | "update"), None) => group_options(verb),
            (("canary", "start"), None) => super::canary::describe_start(group_options(verb)),
            (_, None) => verb,
        }
    })
}

/// Sorts the options by [`SERVICE_HEADINGS`]. clap shows headings in the order of their first options, and `mut_arg`
/// moves an option to the end.
fn group_options(mut command: Command) -> Command {
    let options = Vec::from_iter(
        command
            .get_arguments()
            .filter_map(|option| Some((option.get_id().clone(), option.get_long()?.to_owned()))),
    );
    let patterns = SERVICE_HEADINGS.iter().flat_map(|(heading, patterns)| {
        patterns.split(' ').map(move |pattern| (*heading, pattern))
    });
    for (order, (heading, pattern)) in patterns.enumerate() {
        for (id, _) in options.iter().filter(|(_, long)| is_match(pattern, long)) {
            command = command.mut_arg(id, |option| {
                option.help_heading(heading).display_order(order)
            });
        }
    }
    command
}

fn is_match(pattern: &str, option: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(start) => option.starts_with(start),
        None => matches!(option.strip_prefix(pattern), Some("" | "-add" | "-rm")),
    }
}

/// Lists the commands by [`GROUPS`]. clap has headings only for options.
fn group_commands(command: Command) -> Command {
    let style = *command.get_styles().get_header();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{style}{heading}:{style:#}");
        for noun in names
            .split(' ')
            .filter_map(|name| command.find_subcommand(name))
        {
            let about = noun
                .get_about()
                .map(ToString::to_string)
                .unwrap_or_default();
            let _ = writeln!(template, "  {:13}{about}", noun.get_name());
        }
    }
    command.help_template(format!(
        "{template}\n{style}Options:{style:#}\n{{options}}{{after-help}}"
    ))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let help = command().render_help().to_string();
        for noun in command()
            .get_subcommands()
            .filter(|noun| !noun.is_hide_set())
        {
            let line = format!("\n  {:13}", noun.get_name());
            assert_eq!(help.matches(&line).count(), 1, "{line}");
        }
    }

    #[test]
    fn each_subcommand_has_a_help_line_of_its_own() {
        let netctl = command();
        let mut paths_by_line = BTreeMap::new();
        let mut pending = vec![("netctl".to_owned(), &netctl)];
        while let Some((path, command)) = pending.pop() {
            for subcommand in command.get_subcommands() {
                pending.push((format!("{path} {}", subcommand.get_name()), subcommand));
            }
            let line = command.get_about().map(ToString::to_string);
            assert!(line.is_some(), "{path} has no help line");
            assert_eq!(paths_by_line.insert(line, path.clone()), None, "{path}");
        }
    }

    #[test]
    fn each_option_of_a_service_has_a_heading() {
        let netctl = command();
        let service = netctl.find_subcommand("service").unwrap();
        for verb in ["create", "update"] {
            for option in service.find_subcommand(verb).unwrap().get_arguments() {
                let has_heading = option.get_help_heading().is_some();
                assert!(
                    has_heading || option.is_positional(),
                    "{verb}: {}",
                    option.get_id()
                );
            }
        }
    }

    #[test]
    fn global_options_come_last_under_their_own_heading() {
        for line in ["service create -h", "service update -h", "vip ls -h"] {
            let help = answer(line);
            let (own, global) = help.split_once("\nGlobal options:\n").unwrap();
            assert!(
                !own.contains("--socket") && !own.contains("--stale"),
                "{help}"
            );
            let options = global
                .lines()
                .filter(|row| row.trim_start().starts_with('-'));
            assert_eq!(options.count(), 2, "{help}");
        }
    }

    #[test]
    fn a_service_without_a_program_is_asked_for_an_image() {
        let error = answer("service create --name x");
        assert!(error.contains("--image"), "{error}");
    }

    /// The help or the usage error that a command line prints.
    fn answer(line: &str) -> String {
        let words = ["netctl"].into_iter().chain(line.split(' '));
        command()
            .try_get_matches_from(words)
            .unwrap_err()
            .to_string()
    }
}
