//! The findings about a request. An entry of the table declares a code, its severity, and its lines in the manual.
//!
//! To add a finding, add an entry and a row in `admission/tests`, and generate `docs/reference/findings.md` again:
//! `NETD_WRITE_DOCS=1 cargo xtask test reference_is_current`. Scripts look for the names, so none may change.

use std::fmt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// The command has had its effect.
    Note,
    /// The command has changed nothing.
    Refusal,
}

macro_rules! codes {
    ($($code:ident $name:literal $severity:ident $meaning:literal $remedy:literal;)*) => {
        /// The kind of a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $(#[doc = $meaning] $code,)*
        }

        impl Code {
            /// Each code with its meaning, and with what an operator can do.
            #[cfg(test)]
            pub(super) const ALL: &[(Self, &str, &str)] = &[$((Self::$code, $meaning, $remedy)),*];

            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$code => $name,)* }
            }

            #[must_use]
            pub const fn severity(self) -> Severity {
                match self { $(Self::$code => Severity::$severity,)* }
            }
        }
    };
}

codes! {
    DroppedAddress "dropped-address" Refusal
        "Docker's client would drop the fixed address of a stack's service, or the network that it shares."
        "Deploy the stack with netctl.";
    DroppedRestriction "dropped-restriction" Refusal
        "The request lacks a restricting label that the service or network has."
        "State the label again, or give it the value `any`.";
    DroppedWriter "dropped-writer" Refusal
        "A service that the files no longer have would write a volume or directory beside another service."
        "Deploy with `--prune`.";
    ForkedData "forked-data" Refusal
        "A single task with an owned volume or a tied directory would become several tasks."
        "Set the label `netd.scope`.";
    MisspeltRestriction "misspelt-restriction" Refusal
        "A restricting label has a prefix, as in `com.netd.ports.from`, and would restrict nothing."
        "Remove the prefix.";
    NoNode "no-node" Refusal
        "After the update, a task with an owned volume or a tied directory would have no node."
        "Correct the constraints or reservations, or move the volume.";
    OpenPort "open-port" Refusal
        "A published port or a route would be a new way around `netd.allow.from`, or around the allowlist of another port to the same target."
        "State the clients by the label `netd.ports.from`, or give that label the value `any`.";
    OtherFiles "other-files" Refusal
        "A directory would replace an owned volume, a relative path would lead to another directory than before, or a new service could miss the directory that a removed service of its stack has left."
        "Copy the files, and use `--force-data`. For a new service, state the node by a constraint.";
    RouteTaken "route-taken" Refusal
        "Another service has a route with the same host and path."
        "First remove the route from that service. Within a stack, `netctl stack deploy` moves routes.";
    SecondWriter "second-writer" Refusal
        "The service would write an owned volume beside a service that is not in the same stack."
        "Set the label `netd.writers=many`.";
    SharedNetwork "shared-network" Refusal
        "Two services cannot share a network namespace: each needs a single task, and only the provider has networks, ports and a policy."
        "Move those settings to the provider, or connect the services by a network.";
    TiedElsewhere "tied-elsewhere" Refusal
        "The constraints exclude the node that has the service's directory."
        "Copy the files, and use `--force-data`.";
    TwinWriter "twin-writer" Refusal
        "A new service of `docker stack deploy` would write beside a service with the same image repository, entry point, command and environment."
        "Deploy with `--prune`, or set the label `netd.writers=many`.";

    AccessChanged "access-changed" Note
        "An allowlist gains or loses entries, or a restriction ends as requested."
        "See `netctl policy ls` and `netctl port ls`.";
    Disruption "disruption" Note
        "The change reaches some nodes or connections late, or interrupts clients."
        "Follow the message.";
    ExistingOpenPort "existing-open-port" Note
        "`netd.allow.from` does not cover a published port, which is open to all."
        "State the clients by the label `netd.ports.from`.";
    FilesChanged "files-changed" Note
        "New tasks get other files, other copies or other paths than the present tasks. No file is deleted."
        "See `netctl volume ls`.";
    FilesReturned "files-returned" Note
        "The service gets the unnamed volumes or the tied directories of the removed service with its name."
        "To start empty, first remove the volumes.";
    HostFirewall "host-firewall" Note
        "A node has a firewall, which decides about the clients of a newly published port."
        "Allow the port in that firewall.";
    KeptRestriction "kept-restriction" Note
        "A port has a rule that the request does not state, or a rollback keeps a present label."
        "Lift it with `netctl port open`, or with the value `any`.";
    KeptSetting "kept-setting" Note
        "The service keeps the restart policy with which it has completed."
        "Change it with `netctl service update`.";
    NoClient "no-client" Note
        "The rule of a port and the label `netd.ports.from` have no client in common."
        "Change one of the two allowlists.";
    NoEffect "no-effect" Note
        "A label, rule or option does not do what it seems to."
        "Follow the message.";
    SharedPort "shared-port" Note
        "A container or another service has the same port, or a floating address does not forward the port."
        "Follow the message.";
    SharedVolume "shared-volume" Note
        "Several services or tasks use one volume, or each node has its own copy."
        "Set the label `netd.writers=many` or `netd.scope` if that is meant.";
    TaskWaits "task-waits" Note
        "Tasks will wait until an operator acts."
        "Follow the message.";
    TieEnded "tie-ended" Note
        "`--force-data` has ended a tie. The files stay on their node."
        "Check that the new task has its files.";
}

/// A refusal or a note about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub code: Code,
    pub text: String,
}

impl Finding {
    #[must_use]
    pub fn is_refusal(&self) -> bool {
        self.code.severity() == Severity::Refusal
    }
}

impl Code {
    pub(super) const fn with(self, text: String) -> Finding {
        Finding { code: self, text }
    }

    /// A finding for each text.
    pub(super) fn each(self, texts: impl IntoIterator<Item = String>) -> Vec<Finding> {
        texts.into_iter().map(|text| self.with(text)).collect()
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} [{}]", self.text, self.code.name())
    }
}
