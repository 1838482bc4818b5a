//! Further processes in a container.

use std::path::Path;

use images::Tree;
use serde_json::{Value, json};
use shim::Exec;

use super::identity::{self, Identity};
use super::{BadContainer, ROOT, to};

/// Key in a container's specification: the groups that each of its processes has besides those of its user.
pub(super) const GROUPS_KEY: &str = "netd.groups";

/// Completes a process that is to run in the container of a directory, by the settings of the container's own process.
pub(crate) fn exec(directory: &Path, mut order: Exec) -> Result<Exec, BadContainer> {
    let spec = shim::read::<Value>(&directory.join(shim::SPEC));
    let mut spec = spec.map_err(to("read the container's specification"))?;
    let mut process = spec["process"].take();
    process["args"] = json!(order.command);
    process["terminal"] = json!(order.has_terminal);
    if let Some(directory) = &order.directory {
        if directory.is_relative() {
            return Err(BadContainer::Relative(directory.clone()));
        }
        process["cwd"] = json!(directory);
    }
    let mut variables: Vec<String> =
        serde_json::from_value(process["env"].take()).unwrap_or_default();
    let tree = Tree::open(&directory.join(ROOT));
    let tree = tree.map_err(to("open the root file system"))?;
    // The runtime reads them, too.
    identity::files(&tree)?;
    if let Some(user) = &order.user {
        let groups: Vec<String> =
            serde_json::from_value(spec[GROUPS_KEY].take()).unwrap_or_default();
        let identity = Identity::find(&tree, user, &groups)?;
        // Another `HOME` than that of the container's user has been stated, and stays.
        let own = Identity::find(&tree, &process["user"]["uid"].to_string(), &[])?;
        if variables.contains(&format!("HOME={}", own.home)) {
            set(&mut variables, format!("HOME={}", identity.home));
        }
        process["user"] = json!({
            "uid": identity.user,
            "gid": identity.group,
            "additionalGids": identity.others,
        });
    }
    let bounding = if order.is_privileged {
        json!(capabilities(u64::MAX))
    } else {
        process["capabilities"]["bounding"].take()
    };
    // As for any process that changes its user.
    let effective = (process["user"]["uid"] == 0).then_some(&bounding);
    process["capabilities"] =
        json!({"bounding": bounding, "effective": effective, "permitted": effective});
    if order.has_terminal {
        set(&mut variables, "TERM=xterm".to_owned());
    }
    set_all(&mut variables, &std::mem::take(&mut order.environment))?;
    process["env"] = json!(variables);
    order.process = Some(process);
    Ok(order)
}

/// The names of capabilities. netd cannot give what it does not have itself.
pub(super) fn capabilities(bits: u64) -> Vec<String> {
    let own = rustix::thread::capabilities(None);
    let own = own.map_or(u64::MAX, |own| own.permitted.bits());
    let names = model::spec::Capabilities::names(bits & own);
    names.map(|name| format!("CAP_{name}")).collect()
}

/// Applies stated variables in their order.
pub(super) fn set_all(variables: &mut Vec<String>, stated: &[String]) -> Result<(), BadContainer> {
    for variable in stated {
        if variable.starts_with('=') || variable.contains('\0') {
            // The value may be a secret.
            return Err(BadContainer::Variable(format!("{}=", name(variable))));
        }
        set(variables, variable.clone());
    }
    Ok(())
}

/// Adds a variable in the place of one with the same name. A name without a value removes it.
fn set(variables: &mut Vec<String>, variable: String) {
    let position = variables.iter().position(|it| name(it) == name(&variable));
    match (position, variable.contains('=')) {
        (Some(position), true) => variables[position] = variable,
        (Some(position), false) => drop(variables.remove(position)),
        (None, true) => variables.push(variable),
        (None, false) => {}
    }
}

fn name(variable: &str) -> &str {
    variable.split('=').next().unwrap_or_default()
}
