//! Network policy: the tables of rules and denials, and suggested labels.

use std::time::{Duration, SystemTime};

use api::{
    ALLOW_FROM, ALLOW_TO, Denial, POLICY_MODE, PolicyRule, PolicySuggestion, SuggestedLabels,
    Timestamp,
};

use crate::cell;
use crate::output::{Row, Shown, Width};

impl Shown for PolicyRule {
    fn example() -> Self {
        Self {
            clients: Some(vec![String::new()]),
            ..Self::default()
        }
    }
}

impl Row for PolicyRule {
    const HEADERS: &'static [&'static str] =
        &["SERVICE", "DIRECTION", "NETWORK", "RULE", "MODE", "CLIENTS"];

    fn cells(&self, width: Width) -> Vec<String> {
        let clients = self.clients.as_deref().map(|all| match all {
            [] => "no such service on the network".to_owned(),
            all => cell::shorten(cell::list(all), width),
        });
        vec![
            self.service.clone(),
            self.direction.clone(),
            cell::text(&self.network),
            self.rule.clone(),
            self.mode.clone(),
            cell::optional(clients),
        ]
    }

    fn reference(&self) -> String {
        self.service.clone()
    }
}

impl Shown for Denial {
    fn example() -> Self {
        Self {
            client: "web".to_owned(),
            server: "db".to_owned(),
            outside: false,
            protocol: "tcp".to_owned(),
            port: 5432,
            audited: false,
            count: 1,
            first: Timestamp(SystemTime::UNIX_EPOCH),
            last: Timestamp(SystemTime::UNIX_EPOCH),
            ended: false,
        }
    }
}

impl Row for Denial {
    const HEADERS: &'static [&'static str] =
        &["CLIENT", "SERVER", "PORT", "VERDICT", "COUNT", "LAST"];

    fn cells(&self, _: Width) -> Vec<String> {
        let port = match self.port {
            0 => self.protocol.clone(),
            port => format!("{port}/{}", self.protocol),
        };
        vec![
            self.client.clone(),
            self.server.clone(),
            port,
            if self.audited { "audited" } else { "refused" }.to_owned(),
            self.count.to_string(),
            format!("{} ago", cell::span(self.last.age(SystemTime::now()))),
        ]
    }

    fn reference(&self) -> String {
        self.client.clone()
    }
}

impl Shown for PolicySuggestion {
    fn example() -> Self {
        Self {
            services: vec![SuggestedLabels {
                observed_seconds: Some(0),
                gaps: vec![String::new()],
                ..SuggestedLabels::default()
            }],
            networks: [(String::new(), String::new())].into(),
            enforced: [(String::new(), [(String::new(), String::new())].into())].into(),
            since: Some(Timestamp(SystemTime::UNIX_EPOCH)),
            warnings: vec![String::new()],
        }
    }
}

/// A name as a key of YAML, in quotes if it could be a number or a truth value.
fn key(name: &str) -> String {
    let words = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    if name.starts_with(char::is_alphabetic) && !words.contains(&&*name.to_lowercase()) {
        return name.to_owned();
    }
    format!("\"{name}\"")
}

/// A Compose file with the labels, in which the services of `stack` have their short names.
pub(crate) fn describe(suggestion: &PolicySuggestion, stack: Option<&str>) -> Vec<String> {
    let head = "# Rules for the observed traffic. Add those for rare connections here: these lists replace those of earlier files.".to_owned();
    let version = "# For `docker stack deploy`, add the `version` of the stack's file.".to_owned();
    let prefix = stack.map(|it| format!("{it}_")).unwrap_or_default();
    let services = suggestion.services.iter().flat_map(|it| {
        let mode = if it.gaps.is_empty() {
            "enforce"
        } else {
            "audit # rules may be missing; a change of the rules begins a new audit"
        };
        let observed = it
            .observed_seconds
            .map(|it| format!(" # observed for {}", cell::span(Duration::from_secs(it))));

        [
            format!(
                "  {}:{}",
                key(it.service.strip_prefix(&prefix).unwrap_or(&it.service)),
                observed.unwrap_or_default()
            ),
            "    deploy:".to_owned(),
            "      labels:".to_owned(),
            format!("        {ALLOW_FROM}: \"{}\"", it.from),
            format!("        {ALLOW_TO}: \"{}\"", it.to),
            format!("        {POLICY_MODE}: {mode}"),
        ]
    });
    let mut lines = vec![head, version, "services:".to_owned()];
    lines.extend(services);
    for (name, labels) in &suggestion.enforced {
        let name = key(name.strip_prefix(&prefix).unwrap_or(name));
        lines.push(format!("  {name}: # not under audit"));
        lines.extend(["    deploy:", "      labels:"].map(str::to_owned));
        lines.extend(
            labels
                .iter()
                .map(|(label, rules)| format!("        {label}: \"{rules}\"")),
        );
        lines.push(format!("        {POLICY_MODE}: enforce"));
    }
    lines.extend((!suggestion.networks.is_empty()).then(|| "networks:".to_owned()));
    for (name, rules) in &suggestion.networks {
        match name.strip_prefix(&prefix) {
            Some(name) => lines.push(format!("  {}:", key(name))),
            // Its key is not known, and a deploy goes by the name.
            None => lines.extend([
                format!("  list-of-{name}: # for `docker stack deploy`, copy this list into the stack's file"),
                format!("    name: \"{name}\""),
            ]),
        }
        lines.push("    driver_opts:".to_owned());
        lines.push(format!("      {ALLOW_FROM}: \"{rules}\""));
    }
    lines
}
