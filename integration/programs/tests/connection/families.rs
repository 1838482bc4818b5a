//! A port that is published in one address family.

use super::*;

#[test]
fn port_of_one_family_is_not_published_in_the_other() -> Result<()> {
    if !can_make_labs() {
        return Ok(());
    }
    Namespace::new("families")?.inside(|| {
        let mut node = Node::new()?;
        for family in [0, 1] {
            let [_, _, published, ..] = connection_kinds(family, TCP);
            let [_, _, other, ..] = connection_kinds(1 - family, TCP);
            runner::definite(|| {
                node.clear()?;
                let is_v4 = family == 0;
                let contents = &mut node.oracle.contents;
                contents
                    .published
                    .retain(|key, _| key.address.is_v4() == is_v4);
                node.kernel.tables.fill(contents)?;
                // The programs remember for each port whether it is published.
                let became = node.try_send(&other.client, TCP, ACK)?;
                ensure!(!became.starts_with("sent"), "family {family}: {became}");
                node.send(&published.client, TCP, SYN)?;
                node.send(&published.server, TCP, SYN_ACK)?;
                node.send(&published.client, TCP, ACK)
            })?;
        }
        Ok(())
    })
}
