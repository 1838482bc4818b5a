//! Subcommands for stacks.

use std::path::PathBuf;

use clap::Subcommand;
use clap::builder::NonEmptyStringValueParser;

use super::ListArgs;
use super::managed::Logs;
use super::value::millis;
use crate::noun::task;

/// Subcommands for stacks.
#[derive(Debug, Subcommand)]
pub(crate) enum StackVerb {
    /// Create or update a stack from Compose files, and wait until it runs
    ///
    /// Services are deployed in the order of `depends_on`; those that have not changed keep their tasks. A deploy that
    /// fails lists its changes, and can be repeated or rolled back. It waits for another deploy of the same stack.
    #[command(visible_alias = "up")]
    Deploy {
        #[command(flatten)]
        wanted: Wanted,
        /// Build all images that have `build`, even if the node has them already
        #[arg(long, conflicts_with = "no_build")]
        build: bool,
        /// Build no image
        #[arg(long)]
        no_build: bool,
        /// Roll back if the deploy fails after it has changed the release; the exit status stays 1
        #[arg(long, conflicts_with = "detach")]
        rollback_on_failure: bool,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// Show the changes that `deploy` would make
    Diff {
        #[command(flatten)]
        wanted: Wanted,
        /// Exit with status 3 if there are changes
        #[arg(long)]
        exit_code: bool,
        /// Show the values of variables that change
        #[arg(long)]
        show_values: bool,
        /// Output format: table, json, or a Go template
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Restore the newest good release before the running one
    ///
    /// A rollback restores services, secrets and configs. It keeps the present restrictions and the data in volumes. After another
    /// client has changed the stack, it restores the newest good release.
    Rollback {
        #[command(flatten)]
        stack: Name,
        /// Restore the release with this number from `stack history`
        #[arg(long, value_name = "NUMBER")]
        to: Option<u64>,
        #[command(flatten)]
        waiting: Waiting,
    },
    /// List the releases of a stack, and show what `rollback` would restore
    History {
        #[command(flatten)]
        stack: Name,
        /// Show the values of variables that would change
        #[arg(long)]
        show_values: bool,
        /// Output format: table, json, or a Go template
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// Remove stacks but for their volumes, and wait until they are gone
    #[command(visible_aliases = ["remove", "down"])]
    Rm {
        /// Name of the stack
        #[arg(required = true, value_name = "STACK", value_parser = NonEmptyStringValueParser::new())]
        names: Vec<String>,
        /// Output format: table, json, or a Go template
        #[arg(long, value_name = "FORMAT")]
        format: Option<String>,
    },
    /// List stacks
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Show the tasks of a stack
    Ps {
        #[command(flatten)]
        stack: Name,
        #[command(flatten)]
        filter: task::Filter,
        #[command(flatten)]
        list: ListArgs,
    },
    /// List the services of a stack
    Services {
        #[command(flatten)]
        stack: Name,
        #[command(flatten)]
        list: ListArgs,
    },
    /// Show Compose files after merging and interpolation; needs no netd
    Config {
        #[command(flatten)]
        source: Source,
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "yaml", value_parser = ["yaml", "json"])]
        format: String,
        /// Check the Compose files without printing them
        #[arg(short, long)]
        quiet: bool,
    },
    /// Show the logs of a stack's services
    Logs(StackLogs),
}

/// Logs to show.
#[derive(Debug, clap::Args)]
#[command(mut_args(name_the_stack))]
pub(crate) struct StackLogs {
    #[command(flatten)]
    pub(crate) logs: Logs,
    /// Only these services
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
}

fn name_the_stack(argument: clap::Arg) -> clap::Arg {
    if argument.get_id() == "name" {
        return argument.value_name("STACK").help("Name of the stack");
    }
    argument
}

/// A stack in the cluster.
#[derive(Debug, clap::Args)]
pub(crate) struct Name {
    /// Name of the stack
    #[arg(value_name = "STACK", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: String,
}

/// The files of a stack.
#[derive(Debug, clap::Args)]
pub(crate) struct Source {
    /// Name of the stack [default: `name` in the files, or the name of their directory]
    #[arg(value_name = "STACK", value_parser = NonEmptyStringValueParser::new())]
    pub(crate) name: Option<String>,
    /// Compose file, or - for standard input; later files override earlier ones [default: compose.yaml]
    #[arg(
        short,
        long,
        value_name = "FILE",
        visible_short_alias = 'c',
        alias = "compose-file"
    )]
    pub(crate) file: Vec<PathBuf>,
    /// File of variables for interpolation [default: .env]
    #[arg(long, value_name = "FILE")]
    pub(crate) env_file: Vec<PathBuf>,
    /// Also use the services of this profile
    #[arg(long, value_name = "NAME")]
    pub(crate) profile: Vec<String>,
    /// Base of relative paths and place of .env [default: the directory of the first file]
    #[arg(long, value_name = "DIRECTORY")]
    pub(crate) project_directory: Option<PathBuf>,
}

/// The desired state of a stack.
#[derive(Debug, clap::Args)]
pub(crate) struct Wanted {
    #[command(flatten)]
    pub(crate) source: Source,
    /// Only these services, with the jobs that they wait for and dependencies that do not exist yet
    #[arg(value_name = "SERVICE")]
    pub(crate) services: Vec<String>,
    /// Remove the stack's services, networks, secrets and configs that are not in the files
    #[arg(long, conflicts_with = "services")]
    pub(crate) prune: bool,
    /// Look up the tags of all images again, and update services whose image has changed
    #[arg(long)]
    pub(crate) pull: bool,
    /// Send the registry credentials from `docker login` to the nodes that pull the images
    #[arg(long)]
    pub(crate) with_registry_auth: bool,
    /// Place of writable relative binds such as ./data [default: `node` if the cluster has only one]
    #[arg(long, value_name = "PLACE")]
    pub(crate) data_dirs: Option<DataDirs>,
    /// Accept that a service's host directory gets another path, --data-dirs place or node, and starts without its files
    #[arg(long)]
    pub(crate) force_data: bool,
}

/// The place of data in relative binds.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum DataDirs {
    /// The directory on this node; services that use the directory stay on this node
    Node,
    /// A volume that follows its task
    Volume,
}

/// Waiting for a stack, and its output.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Waiting {
    /// Return once managers have all changes; dependencies are still waited for
    #[arg(short, long, num_args = 0..=1, require_equals = true, default_value = "false",
        default_missing_value = "true", value_name = "BOOL", action = clap::ArgAction::Set)]
    pub(crate) detach: bool,
    /// Maximum time to wait for services; 0 for no limit
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = millis)]
    pub(crate) timeout: u64,
    /// Interrupt another deploy of the stack; change settings that Docker's client has deployed; roll back even if services get other data, or only some can run
    #[arg(long)]
    pub(crate) force: bool,
    /// Show only warnings and errors
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Output format: table, json, or a Go template
    #[arg(long, value_name = "FORMAT")]
    pub(crate) format: Option<String>,
}
