//! The policy lists that a later document replaces. A rule that is removed from the earlier one has no effect then.

use std::collections::BTreeMap;

use api::{ALLOW_FROM, ALLOW_TO, wider_rules};

use crate::reader::Reader;
use crate::tree::Node;

/// By label, kind of owner, and its key.
type Lists = BTreeMap<(&'static str, &'static str, String), Node>;

pub(crate) fn stated(root: &Node) -> Lists {
    let services = root["services"].entries().flat_map(|(key, service)| {
        let labels = &service["deploy"]["labels"];
        [ALLOW_FROM, ALLOW_TO].map(|label| (label, "service", key, &labels[label]))
    });
    let networks = root["networks"].entries();
    let networks =
        networks.map(|(key, it)| (ALLOW_FROM, "network", key, &it["driver_opts"][ALLOW_FROM]));
    let all = services.chain(networks).filter(|it| !it.3.is_null());
    all.map(|(label, kind, key, list)| ((label, kind, key.to_owned()), list.clone()))
        .collect()
}

pub(crate) fn warn_of_wider(reader: &mut Reader<'_>, earlier: &Lists, root: &Node) {
    for (place, list) in stated(root) {
        let Some(earlier) = earlier.get(&place) else {
            continue;
        };
        let (label, kind, key) = place;
        let rules = wider_rules(label, earlier.as_str(), list.as_str()).join(", ");
        if !rules.is_empty() {
            let text = format!(
                "this replaces an earlier {label} of {kind} {key}, and allows what that lacks: {rules}"
            );
            reader.warn(&list.at, text);
        }
    }
}
