//! Further processes in a container.

use std::path::Path;

use images::Tree;
use serde_json::{Value, json};
use shim::Exec;

use super::identity::Identity;
use super::{BadContainer, ROOT, to};

/// Completes a process that is to run in the container of a directory, by the settings of the container's own process.
pub(crate) fn exec(directory: &Path, mut order: Exec) -> Result<Exec, BadContainer> {
    let spec = shim::read::<Value>(&directory.join(shim::SPEC));
    let mut spec = spec.map_err(to("read the container's specification"))?;
    let mut process = spec["process"].take();
    process["args"] = json!(order.command);
    process["terminal"] = json!(order.has_terminal);
    if let Some(directory) = &order.directory {
        process["cwd"] = json!(directory);
    }
    let mut variables: Vec<String> =
        serde_json::from_value(process["env"].take()).unwrap_or_default();
    if let Some(user) = &order.user {
        let tree = Tree::open(&directory.join(ROOT));
        let tree = tree.map_err(to("open the root file system"))?;
        let identity = Identity::find(&tree, user, &[])?;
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
        let bounding = process["capabilities"]["bounding"].clone();
        // As for any process that changes its user.
        let effective = if identity.user == 0 {
            bounding
        } else {
            Value::Null
        };
        process["capabilities"]["effective"] = effective.clone();
        process["capabilities"]["permitted"] = effective;
    }
    if order.has_terminal {
        set(&mut variables, "TERM=xterm".to_owned());
    }
    for variable in order.environment.drain(..) {
        set(&mut variables, variable);
    }
    process["env"] = json!(variables);
    order.process = Some(process);
    Ok(order)
}

/// Adds a variable in the place of one with the same name.
pub(super) fn set(variables: &mut Vec<String>, variable: String) {
    let name = |text: &str| text.split('=').next().unwrap_or_default().to_owned();
    let position = variables.iter().position(|it| name(it) == name(&variable));
    match position {
        Some(position) => variables[position] = variable,
        None => variables.push(variable),
    }
}
