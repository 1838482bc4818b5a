//! Members of the cluster: their table and long form, and messages for a graceful leave.

use std::net::Ipv4Addr;
use std::time::{Duration, SystemTime};

use api::{Departure, Member, MemberState, Timestamp};

use crate::cell;
use crate::output::{Row, Shown, Width, align};

impl Shown for Member {
    fn example() -> Self {
        Self {
            id: "0123456789ab".to_owned(),
            name: "n2".to_owned(),
            address: (Ipv4Addr::new(192, 0, 2, 12), 7946).into(),
            state: MemberState::Alive,
            incarnation: 1,
            round_trip_us: Some(431),
            handshake_seconds: Some(35),
            encryption: "kernel".to_owned(),
            since: Timestamp(SystemTime::UNIX_EPOCH),
            local: false,
            refusals: vec!["service/web: n1 has another one of that name".to_owned()],
        }
    }
}

impl Row for Member {
    const HEADERS: &'static [&'static str] = &[
        "ID",
        "NAME",
        "STATE",
        "ADDRESS",
        "INCARNATION",
        "ROUND TRIP",
        "ENCRYPTED",
        "SINCE",
        "REFUSALS",
    ];

    fn cells(&self, width: Width) -> Vec<String> {
        vec![
            self.id.clone(),
            self.name.clone(),
            self.state.as_str().to_owned(),
            self.address.to_string(),
            self.incarnation.to_string(),
            round_trip(self),
            encrypted(self),
            ago(self.since, SystemTime::now()),
            cell::shorten(cell::list(&self.refusals), width),
        ]
    }

    fn reference(&self) -> String {
        self.id.clone()
    }
}

/// The member that `wanted` means, as netd finds other objects: its id, else its name, else the beginning
/// of one id only.
pub(crate) fn find<'a>(members: &'a [Member], wanted: &str) -> Option<&'a Member> {
    let exact = members.iter().find(|it| it.id == wanted);
    let exact = exact.or_else(|| members.iter().find(|it| it.name == wanted));
    let mut begin_so = members.iter().filter(|it| it.id.starts_with(wanted));
    exact.or_else(|| begin_so.next().filter(|_| begin_so.next().is_none()))
}

/// Describes one member at the moment `now`.
pub(crate) fn describe(member: &Member, now: SystemTime) -> Vec<String> {
    let mut lines = align(&[
        format!("ID:\t{}", member.id),
        format!("Name:\t{}", member.name),
        format!("Local:\t{}", cell::flag(member.local)),
        format!("State:\t{}", member.state.as_str()),
        format!("Since:\t{} ({})", member.since, ago(member.since, now)),
        format!("Address:\t{}", member.address),
        format!("Incarnation:\t{}", member.incarnation),
        format!("Encrypted:\t{}", encrypted(member)),
        format!("Round trip:\t{}", round_trip(member)),
    ]);
    if !member.refusals.is_empty() {
        lines.push("Not believed:".to_owned());
        lines.extend(member.refusals.iter().map(|it| format!("  {it}")));
    }
    lines
}

fn ago(moment: Timestamp, now: SystemTime) -> String {
    format!("{} ago", cell::span(moment.age(now)))
}

/// Since when the node has the present keys for encrypted networks.
fn encrypted(member: &Member) -> String {
    let age = member.handshake_seconds.map(Duration::from_secs);
    cell::optional(age.map(|age| {
        format!("{} {} ago", member.encryption, cell::span(age))
            .trim()
            .to_owned()
    }))
}

fn round_trip(member: &Member) -> String {
    if member.local {
        return "local".to_owned();
    }
    let time = member.round_trip_us.map(Duration::from_micros);
    cell::optional(time.map(cell::short_span))
}

impl Shown for Departure {
    fn example() -> Self {
        Self {
            node: "n1".to_owned(),
            endpoints: 3,
            members: 4,
            missing: vec!["n4".to_owned()],
            after_ms: 12.0,
        }
    }
}

/// Describes a node that leaves.
pub(crate) fn describe_departure(left: &Departure) -> Vec<String> {
    let told = cell::confirmed(left.members, &left.missing, left.after_ms);
    let Departure {
        node, endpoints, ..
    } = left;
    vec![
        format!("left: {told}"),
        format!("{node} has drained its endpoints ({endpoints}) and its netd ends"),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_found_by_id_name_or_the_beginning_of_one_id() {
        let member = |id: &str, name: &str| Member {
            id: id.to_owned(),
            name: name.to_owned(),
            ..Member::example()
        };
        let members = [member("abc1", "n1"), member("abd2", "n2"), member("e", "a")];
        let found = |wanted| find(&members, wanted).map(|it| it.id.as_str());
        assert_eq!(found("abc1"), Some("abc1"));
        assert_eq!(found("n2"), Some("abd2"));
        assert_eq!(found("abd"), Some("abd2"));
        assert_eq!(found("a"), Some("e"), "though ids begin so");
        assert_eq!(found("ab"), None, "two begin so");
        assert_eq!(found("n3"), None);
    }

    #[test]
    fn what_is_not_believed_is_told_a_line_each() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(90);
        let mut member = Member::example();
        let text = describe(&member, now).join("\n");
        for expected in [
            "Since:         1970-01-01T00:00:00.000Z (1m30s ago)\n",
            "Round trip:    431us\n",
            "Not believed:\n  service/web: n1 has another one of that name",
        ] {
            assert!(text.contains(expected), "{expected:?} not in\n{text}");
        }
        member.refusals.clear();
        member.local = true;
        let text = describe(&member, now).join("\n");
        assert!(text.ends_with("Round trip:    local"), "{text}");
    }
}
