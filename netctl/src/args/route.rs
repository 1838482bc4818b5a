//! `netctl route`, and the options of a service that stand for the label with its routes.

use api::cluster::Labels;
use api::{ROUTES_LABEL, RouteEntry};
use clap::Subcommand;

use super::ListArgs;

/// Subcommands for routes.
#[derive(Debug, Subcommand)]
pub(crate) enum RouteVerb {
    /// List routes, with their services and the expiry of their certificates
    #[command(visible_alias = "list")]
    Ls {
        #[command(flatten)]
        list: ListArgs,
    },
}

/// The routes of a new service.
#[derive(Debug, clap::Args)]
pub(super) struct RouteArgs {
    /// Have the proxy forward a host or a path to a port of the tasks: example.com=8080, example.com/api=9000/h2c, or
    /// http://wiki=80 without TLS
    #[arg(long, value_name = "ROUTE", value_delimiter = ',', value_parser = entry)]
    route: Vec<RouteEntry>,
}

/// Changes of a service's routes.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct RouteChanges {
    /// Add an HTTP route, or change its port: example.com=8080, example.com/api=9000/h2c, or http://wiki=80 without TLS
    #[arg(long, value_name = "ROUTE", value_delimiter = ',', value_parser = entry)]
    route_add: Vec<RouteEntry>,
    /// Remove the HTTP route with this host and path: example.com, or example.com/api
    #[arg(long, value_name = "ROUTE", value_delimiter = ',', value_parser = place)]
    route_rm: Vec<RouteEntry>,
}

impl RouteArgs {
    pub(super) fn apply(self, labels: &mut Labels) {
        let changes = RouteChanges {
            route_add: self.route,
            route_rm: Vec::new(),
        };
        changes.apply(labels);
    }
}

impl RouteChanges {
    /// Removes routes, then adds routes. Returns warnings for options without effect.
    pub(super) fn apply(self, labels: &mut Labels) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.route_add.is_empty() && self.route_rm.is_empty() {
            return warnings;
        }
        let label = labels.get(ROUTES_LABEL);
        let Ok(mut routes) = label.map_or(Ok(Vec::new()), |label| RouteEntry::parse_all(label))
        else {
            // The same command has set a malformed label, which managers refuse with the reason.
            return warnings;
        };
        for removed in self.route_rm {
            match routes
                .iter()
                .position(|route| route.place() == removed.place())
            {
                Some(index) => drop(routes.remove(index)),
                None => warnings.push(format!(
                    "--route-rm {}: the service has no such entry",
                    removed.name()
                )),
            }
        }
        for added in self.route_add {
            match routes
                .iter()
                .position(|route| route.place() == added.place())
            {
                Some(index) => routes[index] = added,
                None => routes.push(added),
            }
        }
        if routes.is_empty() {
            labels.remove(ROUTES_LABEL);
        } else {
            let entries = Vec::from_iter(routes.iter().map(ToString::to_string));
            labels.insert(ROUTES_LABEL.to_owned(), entries.join(","));
        }
        warnings
    }
}

fn entry(text: &str) -> Result<RouteEntry, String> {
    let parsed = text.trim().parse::<RouteEntry>();
    parsed.map_err(|error| error.to_string())
}

/// An entry of which only the host and the path count, so it needs no port.
fn place(text: &str) -> Result<RouteEntry, &'static str> {
    entry(text)
        .or_else(|_| entry(&format!("{text}=80")))
        .map_err(|_| "expected HOST[/PATH], as in `netctl route ls`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_is_replaced_or_removed_by_its_host_and_path() {
        let before = "a.test=80, a.test/api=81";
        for (added, removed, after, warnings) in [
            ("", "", Some(before), 0),
            (
                "b.test=82",
                "",
                Some("a.test=80,a.test/api=81,b.test=82"),
                0,
            ),
            (
                "http://A.test/=90",
                "",
                Some("http://a.test=90,a.test/api=81"),
                0,
            ),
            ("", "a.test/", Some("a.test/api=81"), 0),
            ("", "a.test=80 a.test/api", None, 0),
            ("", "b.test", Some("a.test=80,a.test/api=81"), 1),
        ] {
            let mut labels = Labels::from([(ROUTES_LABEL.to_owned(), before.to_owned())]);
            let changes = RouteChanges {
                route_add: added
                    .split_whitespace()
                    .map(|text| entry(text).unwrap())
                    .collect(),
                route_rm: removed
                    .split_whitespace()
                    .map(|text| place(text).unwrap())
                    .collect(),
            };
            assert_eq!(changes.apply(&mut labels).len(), warnings);
            assert_eq!(labels.get(ROUTES_LABEL).map(String::as_str), after);
        }
    }
}
