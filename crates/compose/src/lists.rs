//! The policy lists that a later document replaces. A rule that is removed from the earlier one has no effect then.

use std::collections::BTreeMap;

use api::{ALLOW_FROM, ALLOW_TO, rule_texts};

use crate::reader::Reader;
use crate::tree::Node;

/// By label and owner, in words.
type Lists = BTreeMap<String, Node>;

pub(crate) fn stated(root: &Node) -> Lists {
    let services = root["services"].entries().flat_map(|(key, service)| {
        [ALLOW_FROM, ALLOW_TO].map(|label| (label, key, &service["deploy"]["labels"][label]))
    });
    let networks = root["networks"].entries();
    let networks = networks.map(|(key, it)| (ALLOW_FROM, key, &it["driver_opts"][ALLOW_FROM]));
    let services = services.map(|it| ("service", it));
    let all = services.chain(networks.map(|it| ("network", it)));
    all.filter(|(_, it)| !it.2.is_null())
        .map(|(kind, (label, key, list))| (format!("{label} of {kind} {key}"), list.clone()))
        .collect()
}

pub(crate) fn warn_of_wider(reader: &mut Reader<'_>, earlier: &Lists, root: &Node) {
    for (name, list) in stated(root) {
        let Some(earlier) = earlier.get(&name) else {
            continue;
        };
        let is_new = |rule: &&str| rule_texts(earlier.as_str()).all(|it| it != *rule);
        let rules = Vec::from_iter(rule_texts(list.as_str()).filter(is_new)).join(", ");
        if !rules.is_empty() {
            let text =
                format!("this replaces an earlier {name}, and allows what that lacks: {rules}");
            reader.warn(&list.at, text);
        }
    }
}
