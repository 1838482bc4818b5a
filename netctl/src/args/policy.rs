//! Subcommands and service options for the network policy.

use api::cluster::ServiceSpec;
use api::{ALLOW_FROM, ALLOW_TO, POLICY_MODE, change_rules};
use clap::Subcommand;

use super::{FormatArg, ListArgs};

/// Subcommands for the network policy.
#[derive(Debug, Subcommand)]
pub(crate) enum PolicyVerb {
    /// List who may reach each service, and what it may reach outside
    #[command(visible_alias = "list")]
    Ls {
        /// Only the services of this stack
        stack: Option<String>,
        #[command(flatten)]
        list: ListArgs,
    },
    /// List the traffic without a rule, refused or audited, from all nodes
    Denials {
        #[command(flatten)]
        list: ListArgs,
    },
    /// Print the labels that the traffic of services with `--policy audit` needs
    ///
    /// Nothing is applied. For a stack the output is a Compose file, to be deployed after the stack's own.
    Suggest {
        /// Only the services of this stack
        stack: Option<String>,
        #[command(flatten)]
        format: FormatArg,
    },
}

/// The policy of a new service.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct PolicyArgs {
    /// Allow only these clients on the service's networks: api, api:5432, monitoring_*:9100-9200, *:53/udp, container:NAME, or none
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    allow_from: Vec<String>,
    /// Allow only these destinations outside the cluster: 192.0.2.0/24, 192.0.2.7:443, [2001:db8::/32]:443, or none
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    allow_to: Vec<String>,
    /// Refuse traffic without a rule, or only count such traffic for `netctl policy suggest` [default: enforce]
    #[arg(long, value_name = "MODE", value_parser = ["enforce", "audit"])]
    policy: Option<String>,
}

/// Changes of a service's policy.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct PolicyChanges {
    /// Allow a client: api:5432. The first rule refuses all other clients, except the clients that the service's networks allow
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    allow_from_add: Vec<String>,
    /// Remove a rule for clients. Removing the last rule refuses all clients; `--label-rm netd.allow.from` leaves only the rules of the service's networks
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    allow_from_rm: Vec<String>,
    /// Allow a destination outside the cluster: 192.0.2.7:443 or api.example.com:443. The first rule refuses all other destinations
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    allow_to_add: Vec<String>,
    /// Remove a rule for destinations outside the cluster. Removing the last rule refuses all such destinations; `--label-rm netd.allow.to` allows all
    #[arg(long, value_name = "RULE", value_delimiter = ',')]
    allow_to_rm: Vec<String>,
    /// Refuse traffic without a rule, or only count such traffic for `netctl policy suggest`
    #[arg(long, value_name = "MODE", value_parser = ["enforce", "audit"])]
    policy: Option<String>,
}

impl PolicyArgs {
    pub(super) fn apply(self, spec: &mut ServiceSpec) {
        let changes = PolicyChanges {
            allow_from_add: self.allow_from,
            allow_from_rm: Vec::new(),
            allow_to_add: self.allow_to,
            allow_to_rm: Vec::new(),
            policy: self.policy,
        };
        changes.apply(spec);
    }
}

impl PolicyChanges {
    /// Changes the labels, and returns a warning for each removed rule that is not there.
    pub(super) fn apply(self, spec: &mut ServiceSpec) -> Vec<String> {
        spec.labels
            .extend(self.policy.map(|it| (POLICY_MODE.to_owned(), it)));
        let mut warnings = Vec::new();
        for (label, added, removed) in [
            (ALLOW_FROM, &self.allow_from_add, &self.allow_from_rm),
            (ALLOW_TO, &self.allow_to_add, &self.allow_to_rm),
        ] {
            let stated = spec.labels.get(label).or(spec.task.labels.get(label));
            let list = change_rules(label, stated, (added, removed), &mut warnings);
            spec.labels.extend(list.map(|it| (label.to_owned(), it)));
        }
        warnings
    }
}
