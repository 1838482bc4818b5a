//! Names of kernel objects. Each contains the instance, so that several instances can run on a
//! host.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use abi::hash::murmur3_32;
use abi::{Mac, NetId};

/// Name of an interface: 1 to 15 bytes, as the kernel requires.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LinkName(String);

impl LinkName {
    /// Validates a name (`dev_valid_name` in net/core/dev.c).
    pub(crate) fn new(name: &str) -> Option<Self> {
        let forbidden = |c: char| c == '/' || c == ':' || c.is_ascii_whitespace() || c == '\0';
        let valid = (1..=15).contains(&name.len())
            && name != "."
            && name != ".."
            && !name.contains(forbidden);
        valid.then(|| Self(name.to_owned()))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for LinkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Generates the names for an instance.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Names {
    instance: String,
    tag: String,
}

/// Purpose of an interface, encoded in its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkRole {
    Tunnel,
    /// The device of the encrypted underlay.
    Encrypted,
    Attachment,
    Gateway,
    /// The near end of a pair within the node's namespace: its own attachment, or the fragmenter.
    Node,
    /// The far end of such a pair.
    NodeFar,
}

/// The protocol numbers (`IFA_PROTO`) of floating addresses.
pub(crate) const ADDRESS_MARKS: std::ops::RangeInclusive<u8> = 110..=125;

impl Names {
    pub(crate) fn new(instance: &str) -> Self {
        let tag = format!("{:06x}", murmur3_32(instance.as_bytes(), 0) >> 8);
        Self {
            instance: instance.to_owned(),
            tag,
        }
    }

    pub(crate) fn instance(&self) -> &str {
        &self.instance
    }

    /// The protocol number that marks the instance's floating addresses, among [`ADDRESS_MARKS`].
    pub(crate) fn address_mark(&self) -> u8 {
        ADDRESS_MARKS.start() + murmur3_32(self.instance.as_bytes(), 0).to_le_bytes()[0] % 16
    }

    pub(crate) fn tunnel(&self) -> LinkName {
        link(&format!("vx{}", self.tag))
    }

    /// The device of the encrypted underlay.
    pub(crate) fn encrypted(&self) -> LinkName {
        link(&format!("ne{}", self.tag))
    }

    /// The node's end of the attachment of the endpoint `name`.
    pub(crate) fn attachment(&self, name: &str) -> LinkName {
        link(&format!("nd{}{}", self.tag, suffix(name.as_bytes())))
    }

    /// The node's end of the gateway attachment of the task in `namespace`.
    pub(crate) fn gateway(&self, namespace: &Path) -> LinkName {
        let suffix = suffix(namespace.as_os_str().as_encoded_bytes());
        link(&format!("{}{suffix}", self.gateway_prefix()))
    }

    /// The near end of the node's own attachment, where the programs are attached.
    pub(crate) fn node(&self) -> LinkName {
        link(&format!("nn{}", self.tag))
    }

    /// The far end of the node's own attachment, which has the addresses.
    pub(crate) fn node_far(&self) -> LinkName {
        link(&format!("ni{}", self.tag))
    }

    /// The near end of the [`abi::fragmenter`].
    pub(crate) fn fragmenter(&self) -> LinkName {
        link(&format!("nf{}", self.tag))
    }

    /// The far end of the fragmenter, which has the route.
    pub(crate) fn fragmenter_far(&self) -> LinkName {
        link(&format!("nh{}", self.tag))
    }

    /// The first of the fragmenter's addresses: a /16 in 240.0.0.0/5, which is reserved (RFC 1112 §4).
    pub(crate) fn fragmenter_block(&self) -> Ipv4Addr {
        Ipv4Addr::from_bits(0xf000_0000 | murmur3_32(self.instance.as_bytes(), 0) >> 21 << 16)
    }

    /// Name prefix of all gateway attachments.
    pub(crate) fn gateway_prefix(&self) -> String {
        format!("ng{}", self.tag)
    }

    /// The purpose of interface `name`, if it belongs to this instance.
    pub(crate) fn role(&self, name: &str) -> Option<LinkRole> {
        let (role, tag) = parse(name)?;
        (tag == self.tag).then_some(role)
    }

    /// The nftables table.
    pub(crate) fn table(&self) -> String {
        format!("netd-{}", self.instance)
    }

    /// Name of the nftables table.
    pub(crate) fn pins(&self, bpffs: &Path) -> PathBuf {
        self.pin_root(bpffs).join(format!("v{}", abi::LAYOUT))
    }

    /// The directory with the pins of all layouts.
    pub(crate) fn pin_root(&self, bpffs: &Path) -> PathBuf {
        bpffs.join(format!("netd-{}", self.instance))
    }
}

/// The purpose and the instance tag of an interface name; `None` if it is not netd's.
pub(crate) fn parse(name: &str) -> Option<(LinkRole, &str)> {
    let (kind, rest) = name.split_at_checked(2)?;
    let (tag, suffix) = rest.split_at_checked(6)?;
    let hex = tag
        .bytes()
        .all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
    let coded = suffix
        .bytes()
        .all(|b| b.is_ascii_digit() || b.is_ascii_lowercase());
    let role = match (kind, suffix.len()) {
        ("vx", 0) => LinkRole::Tunnel,
        ("ne", 0) => LinkRole::Encrypted,
        ("nd", 7) => LinkRole::Attachment,
        ("ng", 7) => LinkRole::Gateway,
        ("nn" | "nf", 0) => LinkRole::Node,
        ("ni" | "nh", 0) => LinkRole::NodeFar,
        _ => return None,
    };
    (hex && coded).then_some((role, tag))
}

/// Whether a table of nftables belongs to an instance of netd.
pub(crate) fn is_own_table(name: &str) -> bool {
    name.starts_with("netd-")
}

/// Whether this is the [`Names::gateway_prefix`] of some instance.
pub(crate) fn is_gateway_prefix(prefix: &str) -> bool {
    parse(&format!("{prefix}0000000")).is_some_and(|(role, _)| role == LinkRole::Gateway)
}

/// The Ethernet address of the task's end of an attachment. Locally administered, and stable when
/// the attachment is recreated.
#[must_use]
pub fn mac_of(net: NetId, name: &str) -> Mac {
    let [_, a, b, c] = murmur3_32(name.as_bytes(), net.0).to_be_bytes();
    let [_, _, d, e] = murmur3_32(name.as_bytes(), !net.0).to_be_bytes();
    [0x0a, a, b, c, d, e]
}

/// An Ethernet address as ip(8) writes it.
#[must_use]
pub fn mac_text(mac: Mac) -> String {
    mac.map(|byte| format!("{byte:02x}")).join(":")
}

fn link(name: &str) -> LinkName {
    LinkName::new(name).expect("generated names are short and plain")
}

/// Seven characters of base 36, from a 64-bit hash.
fn suffix(key: &[u8]) -> String {
    let mut rest = (u64::from(murmur3_32(key, 1)) << 32) | u64::from(murmur3_32(key, 2));
    let mut text = String::with_capacity(7);
    for _ in 0..7 {
        let digit = u32::try_from(rest % 36).expect("less than 36");
        text.push(char::from_digit(digit, 36).expect("less than 36"));
        rest /= 36;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interface_names_encode_their_role() {
        let names = Names::new("n1");
        let other = Names::new("n2");
        for (name, role) in [
            (names.tunnel(), LinkRole::Tunnel),
            (names.encrypted(), LinkRole::Encrypted),
            (names.node(), LinkRole::Node),
            (names.node_far(), LinkRole::NodeFar),
            (names.attachment("web-1"), LinkRole::Attachment),
            (
                names.gateway(Path::new("/run/netns/q-web-1")),
                LinkRole::Gateway,
            ),
        ] {
            assert_eq!(names.role(name.as_str()), Some(role), "{name}");
            assert_eq!(other.role(name.as_str()), None, "{name}");
        }
    }

    #[test]
    fn foreign_interface_names_are_rejected() {
        for name in [
            "eth0",
            "vx",
            "vxlan0",
            "nd012345",
            "ng012345ABCDEFG",
            "é",
            "ndé",
        ] {
            assert_eq!(parse(name), None, "{name}");
        }
    }

    #[test]
    fn macs_are_unicast_and_locally_administered() {
        assert_eq!(mac_of(NetId(7), "web-1")[0] & 3, 2);
        assert_ne!(mac_of(NetId(7), "web-1"), mac_of(NetId(8), "web-1"));
    }
}
