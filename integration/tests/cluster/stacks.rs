//! `netctl stack`: deploys of Compose files, their failures and their rollback.

mod conflicts;
mod files;
mod releases;

use anyhow::Result;
use integration::lab::Lab;

use super::run_in;

/// `has TEXT` fails unless its input has the text. `deploy` deploys `compose.yaml` as the stack `s`, with its standard output
/// in `out` and its standard error in `err`. `tasks` prints the IDs of all tasks that the stack has had.
const PRELUDE: &str = r#"
    has() { input=$(cat); case $input in *"$1"*) ;; *) echo "no '$1' in: $input" >&2; return 1;; esac; }
    deploy() { netctl stack deploy --timeout ${WITHIN:-60s} s "$@" >out 2>err || { code=$?; cat out err >&2; return $code; }; }
    tasks() { netctl stack ps -q s | sort; }
"#;

fn run(lab: &Lab, script: &str) -> Result<()> {
    run_in(lab, &format!("{PRELUDE}{script}")).map(drop)
}
