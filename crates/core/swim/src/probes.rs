//! The detector's probes and answers as memberlist's datagrams, which every release answers.

use std::net::SocketAddr;
use std::sync::Arc;

use gossip::detector::Detector;
use memberlist::proto::{Message, MessageRef, MessagesDecoder, ProtoEncoder};
use model::NodeName;

/// A message of memberlist.
pub(crate) type Packet = Message<Arc<str>, SocketAddr>;

/// The input of the detector from a datagram.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// A member probes this node.
    Probe(NodeName),
    /// The answer to a probe of the detector. A direct one has the digest of the member's list.
    Answer { number: u32, digest: Option<u64> },
    /// memberlist on this node has begun to suspect a member, mostly because another node's list has it as dead.
    Doubt(NodeName),
    /// The digest in the answer to one of memberlist's own probes.
    Digest { member: NodeName, digest: u64 },
}

/// The datagram of one short message.
pub(crate) fn datagram(message: Packet) -> Vec<u8> {
    let messages = [message];
    let encoder = ProtoEncoder::new(usize::from(u16::MAX)).with_messages(&messages);
    let datagram = encoder.encode().next().and_then(Result::ok);
    let datagram = datagram.expect("a probe or an accusation fits into a datagram");
    datagram.as_slice().to_vec()
}

/// The signal of a datagram, and whether memberlist needs the datagram, too. Probes and answers are always first.
pub(crate) fn read(datagram: &[u8]) -> Option<(Signal, bool)> {
    let messages = MessagesDecoder::<Arc<str>, SocketAddr, _>::new(datagram).ok()?;
    let first = messages.iter().next()?.ok()?;
    if let MessageRef::Ping(probe) = &first {
        return Some((Signal::Probe(probe.source().id().parse().ok()?), true));
    }
    let MessageRef::Ack(answer) = first else {
        return None;
    };
    let (number, digest) = (answer.sequence_number(), digest(answer.payload()));
    let signal = Signal::Answer { number, digest };
    (number >= Detector::FIRST_NUMBER).then(|| (signal, messages.num_msgs() > 1))
}

/// The suspicions of this node itself in a datagram that it sends. memberlist reports them in no other way.
pub(crate) fn doubts(datagram: &[u8], own: &str) -> Vec<Signal> {
    let Ok(messages) = MessagesDecoder::<Arc<str>, SocketAddr, _>::new(datagram) else {
        return Vec::new();
    };
    let doubts = messages.iter().map_while(Result::ok).filter_map(|message| {
        let MessageRef::Suspect(suspicion) = message else {
            return None;
        };
        let member = (*suspicion.from() == own).then(|| suspicion.node().parse());
        member?.ok().map(Signal::Doubt)
    });
    doubts.collect()
}

/// The digest in the payload of an answer.
pub(crate) fn digest(payload: &[u8]) -> Option<u64> {
    payload.try_into().ok().map(u64::from_be_bytes)
}

#[cfg(test)]
mod tests {
    use memberlist::proto::{Ack, Ping, Suspect};
    use memberlist::transport::Node;

    use super::*;

    #[test]
    fn only_the_suspicions_of_this_node_are_doubts() {
        let suspicion = datagram(Suspect::new(1, "a".into(), "b".into()).into());
        assert_eq!(
            doubts(&suspicion, "b"),
            [Signal::Doubt("a".parse().unwrap())]
        );
        assert_eq!(doubts(&suspicion, "c"), []);
    }

    #[test]
    fn memberlist_keeps_the_answers_to_its_own_probes() {
        let number = Detector::FIRST_NUMBER;
        let direct = Ack::new(number).with_payload(7_u64.to_be_bytes().to_vec().into());
        let node = |name: &str| Node::new(name.into(), SocketAddr::from(([127, 0, 0, 1], 1)));
        let answer = |digest| Some((Signal::Answer { number, digest }, false));
        let cases: [(Packet, _); 4] = [
            (direct.into(), answer(Some(7))),
            (Ack::new(number).into(), answer(None)),
            (Ack::new(number - 1).into(), None),
            (
                Ping::new(1, node("a"), node("b")).into(),
                Some((Signal::Probe("a".parse().unwrap()), true)),
            ),
        ];
        for (message, expected) in cases {
            assert_eq!(read(&datagram(message)), expected);
        }
    }
}
