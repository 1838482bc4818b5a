//! Answers to all queries that [`super::quick`] does not handle.

use std::net::IpAddr;

use hickory_proto::op::{Edns, Message, MessageType, Metadata, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, PTR, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};

use super::asker::Asker;
use super::key::Key;
use super::ports::Wanted;
use super::zone::{Named, Offer, Zone};
use super::{Channel, Fault, LARGEST_DATAGRAM, SMALLEST_DATAGRAM, TTL, Verdict, quick};
use gossip::Rng;

/// Bytes of a header.
const HEADER: usize = 12;

/// Types without records: their queries request a zone, or are mistaken.
const WITHOUT_NAMES: [RecordType; 5] = [
    RecordType::AXFR,
    RecordType::IXFR,
    RecordType::OPT,
    RecordType::TSIG,
    RecordType::ZERO,
];

/// Result of a look-up.
enum Known {
    /// Records of the requested type, or none if the name has others only, with additional records.
    Records(Vec<RData>, Vec<Record>),
    /// The name does not exist, and is not known elsewhere.
    Nothing,
    /// Other servers may know the name.
    Elsewhere,
}

impl Asker {
    /// Answers a query, or decides what else to do with it. `random` determines the order of several addresses.
    #[must_use]
    pub fn answer(&self, query: &[u8], channel: Channel, random: u64) -> Verdict {
        match quick::answer(self, query) {
            Some(answer) => Verdict::Answer(answer),
            None => answer(self, query, channel, random),
        }
    }
}

/// Answers a query.
pub(super) fn answer(asker: &Asker, query: &[u8], channel: Channel, random: u64) -> Verdict {
    let Some(header) = query.get(..HEADER) else {
        return Verdict::Drop(Fault::Short);
    };
    let (Ok(asked), parsed) = (read_metadata(header), Message::from_vec(query)) else {
        return Verdict::Drop(Fault::Short);
    };
    if asked.message_type == MessageType::Response {
        return Verdict::Drop(Fault::NotAQuery);
    }
    let mut reply = Message::response(asked.id, asked.op_code);
    reply.metadata = Metadata::response_from_request(&asked);
    reply.metadata.recursion_available = true;
    // Some operations have records that queries cannot.
    let checked = match (asked.op_code, &parsed) {
        (OpCode::Query, Ok(query)) => check(query),
        (OpCode::Query, Err(_)) => Err((Fault::Malformed, ResponseCode::FormErr)),
        _ => Err((Fault::Operation, ResponseCode::NotImp)),
    };
    let limit = limit(parsed.as_ref().ok(), channel);
    if let Ok(query) = &parsed {
        reply.queries.extend(query.queries.first().cloned());
        reply.edns = query.edns.as_ref().map(edns);
    }
    let question = match checked {
        Ok(question) => question,
        Err((fault, code)) => {
            reply.metadata.response_code = code;
            return Verdict::Refusal(write(&reply, limit), fault);
        }
    };
    match look_up(asker, question) {
        Known::Records(mut records, additionals) => {
            shuffle(&mut records, random);
            let record = |data| Record::from_rdata(question.name.clone(), TTL, data);
            reply.answers = records.into_iter().map(record).collect();
            reply.additionals = additionals;
        }
        Known::Nothing => reply.metadata.response_code = ResponseCode::NXDomain,
        Known::Elsewhere if asker.is_isolated() => {
            reply.metadata.response_code = ResponseCode::ServFail;
            return Verdict::Refusal(write(&reply, limit), Fault::Isolated);
        }
        Known::Elsewhere => return Verdict::Forward,
    }
    Verdict::Answer(write(&reply, limit))
}

fn read_metadata(header: &[u8]) -> Result<Metadata, hickory_proto::serialize::binary::DecodeError> {
    hickory_proto::op::Header::from_bytes(header).map(|header| header.metadata)
}

/// The question, if it can be answered.
fn check(query: &Message) -> Result<&Query, (Fault, ResponseCode)> {
    let [question] = &query.queries[..] else {
        return Err((Fault::Questions, ResponseCode::FormErr));
    };
    if query.edns.as_ref().is_some_and(|edns| edns.version() > 0) {
        return Err((Fault::Version, ResponseCode::BADVERS));
    }
    if question.query_class != DNSClass::IN {
        return Err((Fault::Class, ResponseCode::Refused));
    }
    if WITHOUT_NAMES.contains(&question.query_type) {
        return Err((Fault::Type, ResponseCode::Refused));
    }
    Ok(question)
}

/// Maximum length of the answer.
pub(super) fn limit(query: Option<&Message>, channel: Channel) -> u16 {
    let asked = query.and_then(|query| query.edns.as_ref());
    match channel {
        Channel::Stream => u16::MAX,
        Channel::Datagram => asked.map_or(SMALLEST_DATAGRAM, |edns| {
            edns.max_payload()
                .clamp(SMALLEST_DATAGRAM, LARGEST_DATAGRAM)
        }),
    }
}

/// A client with EDNS gets an answer with EDNS (RFC 6891, section 6.1.1).
fn edns(asked: &Edns) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(LARGEST_DATAGRAM);
    edns.set_dnssec_ok(asked.flags().dnssec_ok);
    edns
}

/// Encodes the records that fit; returns whether all did.
pub(super) fn write(reply: &Message, limit: u16) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(SMALLEST_DATAGRAM.into());
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    reply
        .emit(&mut encoder)
        .expect("the question came in a message that was no longer");
    bytes
}

fn look_up(asker: &Asker, question: &Query) -> Known {
    let (name, kind) = (&question.name, question.query_type);
    if name.is_localhost() {
        let both = [
            IpAddr::from([127, 0, 0, 1]),
            std::net::Ipv6Addr::LOCALHOST.into(),
        ];
        return addresses(&both, kind);
    }
    if let Ok(network) = name.parse_arpa_name() {
        let is_address = network.prefix_len() == network.max_prefix_len();
        return match reverse(asker, network.addr()).filter(|_| is_address) {
            Some(Some(owner)) => pointer(&owner, kind),
            Some(None) => Known::Nothing,
            None => Known::Elsewhere,
        };
    }
    let labels: Vec<&[u8]> = name.iter().collect();
    let find = |labels: &[&[u8]]| {
        let key = Key::of(labels)?;
        asker.find(key.as_bytes())
    };
    if let Some((_, named)) = find(&labels) {
        return addresses(&named.addresses, kind);
    }
    if let [port, protocol, service @ ..] = &labels[..]
        && let Some(wanted) = Wanted::new(port, protocol)
        && let Some((zone, named)) = find(service)
    {
        return services((zone, named), wanted, kind);
    }
    Known::Elsewhere
}

fn is_asked(asked: RecordType, kind: RecordType) -> bool {
    asked == kind || asked == RecordType::ANY
}

fn addresses(addresses: &[IpAddr], kind: RecordType) -> Known {
    let records = addresses.iter().map(|address| match address {
        IpAddr::V4(address) => RData::A(A(*address)),
        IpAddr::V6(address) => RData::AAAA(AAAA(*address)),
    });
    let records = records.filter(|it| is_asked(kind, it.record_type()));
    Known::Records(records.collect(), Vec::new())
}

/// As [`Asker::owner`], and for addresses without a meaning elsewhere (RFC 6303): a server that listens on `::` may
/// look up its name before it accepts connections.
fn reverse(asker: &Asker, address: IpAddr) -> Option<Option<String>> {
    if address.is_loopback() {
        return Some(Some("localhost.".to_owned()));
    }
    let is_local = match address {
        IpAddr::V4(v4) => v4.is_unspecified() || v4.is_link_local() || v4.is_broadcast(),
        IpAddr::V6(v6) => v6.is_unspecified() || v6.is_unicast_link_local(),
    };
    asker.owner(address).or(is_local.then_some(None))
}

fn pointer(owner: &str, kind: RecordType) -> Known {
    let owner = Some(owner).filter(|_| is_asked(kind, RecordType::PTR));
    let records = owner.and_then(wire_name).map(|it| RData::PTR(PTR(it)));
    Known::Records(records.into_iter().collect(), Vec::new())
}

/// A name of ours, with any characters that the topology allows.
fn wire_name(text: &str) -> Option<Name> {
    let labels = text.trim_end_matches('.').split('.').map(str::as_bytes);
    Name::from_labels(labels).ok()
}

/// The requested ports, each with the name and the addresses for it.
fn services((zone, named): (&Zone, &Named), wanted: Wanted, kind: RecordType) -> Known {
    let matching = |offer: &Offer| -> Vec<u16> {
        let ports = offer.ports.iter().filter(|port| wanted.is(port));
        let mut ports: Vec<u16> = ports.map(|port| port.port).collect();
        ports.sort_unstable();
        ports.dedup();
        ports
    };
    let (mut records, mut additionals) = (Vec::new(), Vec::new());
    for offer in &named.offers {
        let ports = matching(offer);
        for (target, weight) in offer.targets.iter().filter(|_| !ports.is_empty()) {
            let key = Key::new(target);
            let known = key.and_then(|key| zone.find(key.as_bytes()));
            let name = wire_name(&zone.full_name(target));
            let (Some(known), Some(name)) = (known, name) else {
                continue;
            };
            let record = |port: &u16| RData::SRV(SRV::new(0, *weight, *port, name.clone()));
            records.extend(ports.iter().map(record));
            let addresses = known.addresses.iter().map(|address| match address {
                IpAddr::V4(address) => RData::A(A(*address)),
                IpAddr::V6(address) => RData::AAAA(AAAA(*address)),
            });
            additionals.extend(addresses.map(|it| Record::from_rdata(name.clone(), TTL, it)));
        }
    }
    match (records.is_empty(), is_asked(kind, RecordType::SRV)) {
        (true, _) => Known::Nothing,
        (false, true) => Known::Records(records, additionals),
        (false, false) => Known::Records(Vec::new(), Vec::new()),
    }
}

/// A random permutation, as far as 64 bits suffice.
fn shuffle<T>(items: &mut [T], random: u64) {
    let mut rng = Rng::new(random);
    for last in (1..items.len()).rev() {
        items.swap(last, rng.below(last + 1));
    }
}
