//! Evaluates the ruleset for a sample packet, without sending it.
//!
//! Follows chains and rules like the kernel. Matches that cannot be evaluated (sets, counters,
//! xtables matches) make the result of their rule unknown.

use serde_json::Value;

use super::{NftError, items, list};

/// A sample packet, with the fields that rules commonly match.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    /// "input", "forward" or "output".
    pub(crate) hook: &'static str,
    pub(crate) is_v4: bool,
    /// The ingress interface; a name ending with `*` stands for all interfaces with that prefix.
    pub(crate) incoming: String,
    /// The egress interface; empty for a received packet.
    pub(crate) outgoing: String,
    /// UDP destination port; `None` for a packet of any protocol.
    pub(crate) udp_port: Option<u16>,
}

/// Result of evaluating the ruleset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PacketVerdict {
    /// Every chain accepts it.
    Accepted,
    /// This chain drops it.
    Dropped(String),
    /// This chain drops it unless a rule that cannot be evaluated accepts it.
    Unknown(String),
}

/// Evaluates the current ruleset for a packet.
pub(crate) fn evaluate(packet: &Packet) -> Result<PacketVerdict, NftError> {
    Ok(evaluate_ruleset(&list(&["list", "ruleset"])?, packet))
}

/// Whether a chain accepts the packets from the interfaces with this prefix, as far as that is certain.
pub(crate) fn forwards(chain: &str, gateways: &str) -> bool {
    let [family, table, name] = chain.splitn(3, ' ').collect::<Vec<_>>()[..] else {
        return false;
    };
    let packet = &Packet {
        hook: "forward",
        is_v4: family != "ip6",
        incoming: format!("{gateways}*"),
        outgoing: String::new(),
        udp_port: None,
    };
    list(&["list", "table", family, table]).is_ok_and(|ruleset| {
        let ruleset = &ruleset;
        Evaluation { ruleset, packet }.chain(&[family, table, name], 0) == ChainResult::Accepted
    })
}

fn evaluate_ruleset(ruleset: &Value, packet: &Packet) -> PacketVerdict {
    let mut worst = PacketVerdict::Accepted;
    for chain in items(ruleset, "chain") {
        let family = chain["family"].as_str().unwrap_or_default();
        let concerned = match family {
            "inet" => true,
            "ip" => packet.is_v4,
            "ip6" => !packet.is_v4,
            _ => false,
        };
        if chain["hook"] != packet.hook || !concerned {
            continue;
        }
        let walk = Evaluation { ruleset, packet };
        let name = ["family", "table", "name"].map(|key| chain[key].as_str().unwrap_or("?"));
        match walk.base(chain, &name) {
            PacketVerdict::Accepted => {}
            PacketVerdict::Dropped(by) => return PacketVerdict::Dropped(by),
            unknown @ PacketVerdict::Unknown(_) => worst = unknown,
        }
    }
    worst
}

/// Evaluation of the chains for one packet.
struct Evaluation<'a> {
    ruleset: &'a Value,
    packet: &'a Packet,
}

/// Result of a chain.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ChainResult {
    Accepted,
    Dropped,
    /// Evaluation continues after the calling rule; `true` if a rule that cannot be evaluated might
    /// have accepted the packet.
    Continues(bool),
}

/// Maximum depth of chain calls, as in the kernel.
const MAX_DEPTH: usize = 16;

impl Evaluation<'_> {
    fn base(&self, chain: &Value, name: &[&str; 3]) -> PacketVerdict {
        let shown = name.join(" ");
        match self.chain(name, 0) {
            ChainResult::Dropped => PacketVerdict::Dropped(shown),
            ChainResult::Continues(false) if chain["policy"] == "drop" => {
                PacketVerdict::Dropped(shown)
            }
            ChainResult::Continues(true) if chain["policy"] == "drop" => {
                PacketVerdict::Unknown(shown)
            }
            ChainResult::Accepted | ChainResult::Continues(_) => PacketVerdict::Accepted,
        }
    }

    fn chain(&self, [family, table, chain]: &[&str; 3], depth: usize) -> ChainResult {
        let (mut maybe_accepted, mut maybe_returned) = (false, false);
        let rules = items(self.ruleset, "rule").filter(|rule| {
            rule["family"] == *family && rule["table"] == *table && rule["chain"] == *chain
        });
        for rule in rules {
            let expression = rule["expr"].as_array().map(Vec::as_slice);
            let expression = expression.unwrap_or_default();
            let applies = self.rule_matches(expression);
            if applies == Some(false) {
                continue;
            }
            let end = self.verdict(expression, [family, table], depth);
            match (end, applies) {
                (Some(ChainResult::Continues(more)), _) => maybe_accepted |= more,
                (Some(ChainResult::Accepted), None) => maybe_accepted = true,
                // The packet may have left the chain before this rule, as in `ufw-not-local`.
                (Some(ChainResult::Dropped), Some(true)) if maybe_returned => break,
                (Some(end), Some(true)) => return end,
                // Do not report a drop by a rule that may not apply.
                (Some(_) | None, _) => {}
            }
            if expression.iter().any(|part| part.get("return").is_some()) {
                if applies == Some(true) {
                    break;
                }
                maybe_returned = true;
            }
        }
        ChainResult::Continues(maybe_accepted)
    }

    fn verdict(
        &self,
        expression: &[Value],
        [family, table]: [&str; 2],
        depth: usize,
    ) -> Option<ChainResult> {
        expression.iter().find_map(|part| {
            if part.get("accept").is_some() {
                return Some(ChainResult::Accepted);
            }
            if part.get("drop").is_some() || part.get("reject").is_some() {
                return Some(ChainResult::Dropped);
            }
            let target = ["jump", "goto"].iter().find_map(|key| part.get(*key));
            let target = target?["target"].as_str()?;
            (depth < MAX_DEPTH).then(|| self.chain(&[family, table, target], depth + 1))
        })
    }

    /// Whether a rule matches the packet; `None` if unknown.
    fn rule_matches(&self, expression: &[Value]) -> Option<bool> {
        let parts = expression.iter().map(|part| self.matches(part));
        let (no, unknown) = parts.fold((false, false), |(no, unknown), part| {
            (no || part == Some(false), unknown || part.is_none())
        });
        match (no, unknown) {
            (true, _) => Some(false),
            (false, true) => None,
            (false, false) => Some(true),
        }
    }

    /// Whether one expression of a rule matches the packet; `None` if unknown.
    fn matches(&self, part: &Value) -> Option<bool> {
        if part.get("xt").is_some() || part.get("vmap").is_some() {
            return None;
        }
        let Some(matched) = part.get("match") else {
            return if part.get("limit").is_some() {
                None
            } else {
                Some(true)
            };
        };
        let equal = self.equals(&matched["left"], &matched["right"])?;
        match matched["op"].as_str()? {
            "==" | "in" => Some(equal),
            "!=" => Some(!equal),
            _ => None,
        }
    }

    fn equals(&self, left: &Value, right: &Value) -> Option<bool> {
        if let Some(key) = left["meta"]["key"].as_str() {
            return match key {
                "iifname" | "iif" => names(right, &self.packet.incoming),
                "oifname" | "oif" => names(right, &self.packet.outgoing),
                "l4proto" => self.is_udp(right),
                "nfproto" => {
                    let family = if self.packet.is_v4 { "ipv4" } else { "ipv6" };
                    Some(right == family)
                }
                _ => None,
            };
        }
        let payload = &left["payload"];
        match (payload["protocol"].as_str(), payload["field"].as_str()) {
            (Some("udp" | "th"), Some("dport")) => {
                self.packet.udp_port.and_then(|port| has_port(right, port))
            }
            // The tunnel uses UDP only.
            (Some("tcp"), _) => self.packet.udp_port.map(|_| false),
            (Some("ip" | "ip6"), Some("protocol" | "nexthdr")) => self.is_udp(right),
            _ => self.state(left, right),
        }
    }

    fn is_udp(&self, right: &Value) -> Option<bool> {
        self.packet.udp_port?;
        members(right)
            .map(|each| match (each.as_str(), each.as_u64()) {
                (Some(name), _) => Some(name == "udp"),
                (_, Some(number)) => Some(number == 17),
                (None, None) => None,
            })
            .try_fold(false, |any, each| Some(any | each?))
    }

    /// The first packet of a connection is new; tunnel packets are untracked.
    fn state(&self, left: &Value, right: &Value) -> Option<bool> {
        if left["ct"]["key"] != "state" {
            return None;
        }
        let own = if self.packet.udp_port.is_some() {
            "untracked"
        } else {
            "new"
        };
        Some(members(right).any(|each| each == own))
    }
}

/// The elements of a set, or the single value.
fn members(right: &Value) -> impl Iterator<Item = &Value> {
    let set = right["set"].as_array().or_else(|| right.as_array());
    set.map_or(std::slice::from_ref(right), Vec::as_slice)
        .iter()
}

/// Whether an interface matches one of the names, which may end with `*`.
fn names(right: &Value, interface: &str) -> Option<bool> {
    members(right)
        .map(|each| {
            let name = each.as_str()?;
            let (ours, any_of_ours) = match interface.strip_suffix('*') {
                Some(prefix) => (prefix, true),
                None => (interface, false),
            };
            Some(match name.strip_suffix('*') {
                Some(prefix) => ours.starts_with(prefix),
                None => name == ours && !any_of_ours,
            })
        })
        .try_fold(false, |any, each| Some(any | each?))
}

/// Whether a match includes a port; `None` if unknown.
pub(super) fn has_port(right: &Value, port: u16) -> Option<bool> {
    let port = u64::from(port);
    members(right)
        .map(|each| match each["range"].as_array() {
            Some(range) => {
                let end = |index: usize| range.get(index).and_then(Value::as_u64);
                Some((end(0)?..=end(1)?).contains(&port))
            }
            None => each.as_u64().map(|each| each == port),
        })
        .try_fold(false, |any, each| Some(any | each?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn chain(name: &str, hook: &str, policy: &str) -> Value {
        json!({"chain": {"family": "inet", "table": "t", "name": name, "hook": hook,
            "policy": policy}})
    }

    fn rule(chain: &str, expression: Value) -> Value {
        json!({"rule": {"family": "inet", "table": "t", "chain": chain, "expr": expression}})
    }

    fn verdict_of(items: &[Value], packet: &Packet) -> PacketVerdict {
        evaluate_ruleset(&json!({ "nftables": items }), packet)
    }

    fn tunnel() -> Packet {
        Packet {
            hook: "input",
            is_v4: true,
            incoming: "eth0".to_owned(),
            outgoing: String::new(),
            udp_port: Some(4789),
        }
    }

    fn dropped() -> PacketVerdict {
        PacketVerdict::Dropped("inet t in".to_owned())
    }

    fn port(right: Value) -> Value {
        json!({"match": {"op": "==", "left": {"payload": {"protocol": "udp", "field": "dport"}},
            "right": right}})
    }

    #[test]
    fn drop_policy_applies_unless_a_rule_accepts() {
        let base = chain("in", "input", "drop");
        let accept = json!({"accept": null});
        assert_eq!(
            verdict_of(std::slice::from_ref(&base), &tunnel()),
            dropped()
        );
        for right in [
            json!(4789),
            json!({"set": [53, 4789]}),
            json!({"set": [{"range": [4000, 5000]}]}),
        ] {
            let rules = [base.clone(), rule("in", json!([port(right), accept]))];
            assert_eq!(verdict_of(&rules, &tunnel()), PacketVerdict::Accepted);
        }
        let other = rule("in", json!([port(json!(53)), accept]));
        assert_eq!(verdict_of(&[base.clone(), other], &tunnel()), dropped());
        let unknown = rule(
            "in",
            json!([{"xt": {"type": "match", "name": "u32"}}, accept]),
        );
        assert_eq!(
            verdict_of(&[base.clone(), unknown], &tunnel()),
            PacketVerdict::Unknown("inet t in".to_owned())
        );
        let established = json!({"match": {"op": "in", "left": {"ct": {"key": "state"}},
            "right": ["established", "related"]}});
        let rules = [base, rule("in", json!([established, accept]))];
        assert_eq!(verdict_of(&rules, &tunnel()), dropped());
    }

    #[test]
    fn jumps_and_interface_matches_are_evaluated() {
        let interface = |name: &str| json!({"match": {"op": "==", "left": {"meta": {"key": "iifname"}}, "right": name}});
        let base = chain("in", "input", "accept");
        let jump = rule("in", json!([{"jump": {"target": "more"}}]));
        let drop = json!({"drop": null});
        let more = rule("more", json!([interface("eth*"), {"counter": null}, drop]));
        let rules = [base.clone(), jump.clone(), more];
        assert_eq!(verdict_of(&rules, &tunnel()), dropped());
        let more = rule("more", json!([interface("wlan0"), drop]));
        assert_eq!(
            verdict_of(&[base.clone(), jump, more], &tunnel()),
            PacketVerdict::Accepted
        );
        let maybe_accepted = rule("in", json!([{"xt": {}}, drop]));
        assert_eq!(
            verdict_of(&[base, maybe_accepted], &tunnel()),
            PacketVerdict::Accepted
        );
    }

    #[test]
    fn a_drop_behind_an_unknown_return_is_not_certain() {
        let rules = [
            chain("in", "input", "drop"),
            rule("in", json!([{"jump": {"target": "not-local"}}])),
            rule("not-local", json!([{"xt": {}}, {"return": null}])),
            rule("not-local", json!([{"drop": null}])),
            rule("in", json!([port(json!(4789)), {"accept": null}])),
        ];
        assert_eq!(verdict_of(&rules, &tunnel()), PacketVerdict::Accepted);
        assert_eq!(verdict_of(&rules[..4], &tunnel()), dropped());
    }

    #[test]
    fn forwarded_packets_match_by_interface() {
        let packet = Packet {
            hook: "forward",
            is_v4: true,
            incoming: "ng*".to_owned(),
            outgoing: "eth0".to_owned(),
            udp_port: None,
        };
        let base = chain("fw", "forward", "drop");
        let ours = json!({"match": {"op": "==", "left": {"meta": {"key": "iifname"}},
            "right": "ng*"}});
        let rules = [base.clone(), rule("fw", json!([ours, {"accept": null}]))];
        assert_eq!(verdict_of(&rules, &packet), PacketVerdict::Accepted);
        assert_eq!(
            verdict_of(&[base], &packet),
            PacketVerdict::Dropped("inet t fw".to_owned())
        );
    }
}
