//! Authoritative DNS for hosts outside the cluster: a zone of netd's own, and `consul`.
//!
//! An [`Index`] holds the names of one catalog, and [`Zones`] answers queries from it. Nothing is
//! forwarded or transferred. Names are compared as bytes without regard to ASCII case: there are no
//! wildcards and no IDNA.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, AAAA, NS, SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable as _, BinEncodable as _, BinEncoder};

mod index;
mod name;

pub use index::Index;
use index::{Entry, Form};
pub use name::{BadName, Datacenter, Zone};
use name::{CONSUL, Key};

/// Size of a datagram without EDNS (RFC 1035, 2.3.4).
const SMALLEST_DATAGRAM: u16 = 512;
/// Largest datagram with EDNS. HAProxy has no fallback to TCP, and accepts this much.
const LARGEST_DATAGRAM: u16 = 8192;
/// Size of the shortest record: an A record with a compressed name.
const SHORTEST_RECORD: u16 = 16;

/// The transport of a query, which limits the size of its answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// UDP.
    Datagram,
    /// TCP.
    Stream,
}

/// The source of an answer.
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// The client may not ask: REFUSED.
    Denied,
    /// The catalog is not loaded: SERVFAIL, after which clients keep what they have.
    Unloaded,
    /// The names of a catalog.
    Loaded(&'a Index),
}

/// The zones of one server.
#[derive(Clone, Debug)]
pub struct Zones {
    /// The zone of netd's own names.
    pub zone: Zone,
    /// The datacenter in Consul's names.
    pub datacenter: Datacenter,
    /// TTL of all records and of negative answers, in seconds.
    pub ttl: u32,
    /// The name of the node that answers, for NS and SOA records.
    pub node: String,
}

/// A question within one of the zones.
struct Lookup<'a> {
    zones: &'a Zones,
    index: &'a Index,
    form: Form,
    /// The name, relative to the zone.
    key: Key,
}

impl Zones {
    /// Answers a query; `None` for a response, and for less than a header. `rotation` selects the
    /// first of several records.
    #[must_use]
    pub fn answer(
        &self,
        view: View<'_>,
        query: &[u8],
        transport: Transport,
        rotation: usize,
    ) -> Option<Vec<u8>> {
        let asked = Header::from_bytes(query).ok()?.metadata;
        if asked.message_type == MessageType::Response {
            return None;
        }
        let mut reply = Message::response(asked.id, asked.op_code);
        reply.metadata.recursion_desired = asked.recursion_desired;
        let query = Message::from_vec(query).ok();
        let limit = limit(query.as_ref(), transport);
        if let Some(query) = &query {
            reply.queries.extend(query.queries.first().cloned());
            reply.edns = query.edns.as_ref().map(edns);
        }
        let found = question(asked.op_code, query.as_ref())
            .and_then(|question| Ok((question, self.locate(view, &question.name)?)));
        match found {
            Ok((question, lookup)) => {
                // One more than fit, so that the encoder sets the TC bit.
                let most = usize::from(limit / SHORTEST_RECORD) + 1;
                lookup.fill(&mut reply, question, rotation, most);
            }
            Err(code) => reply.metadata.response_code = code,
        }
        encode(reply, limit)
    }

    fn locate<'a>(&'a self, view: View<'a>, name: &Name) -> Result<Lookup<'a>, ResponseCode> {
        let key = Key::of(name);
        let own = key.below(self.zone.key()).map(|it| (Form::Own, it));
        let consul = || key.below(&Key::from(CONSUL)).map(|it| (Form::Consul, it));
        match (own.or_else(consul), view) {
            (None, _) | (_, View::Denied) => Err(ResponseCode::Refused),
            (Some(_), View::Unloaded) => Err(ResponseCode::ServFail),
            (Some((form, key)), View::Loaded(index)) => Ok(Lookup {
                zones: self,
                index,
                form,
                key,
            }),
        }
    }
}

impl Lookup<'_> {
    /// Adds at most `most` records of each type.
    fn fill(&self, reply: &mut Message, question: &Query, rotation: usize, most: usize) {
        reply.metadata.authoritative = true;
        let asks = |kind| [kind, RecordType::ANY].contains(&question.query_type);
        let mut answers = Vec::new();
        match self.entry() {
            None => reply.metadata.response_code = ResponseCode::NXDomain,
            Some(_) if self.key.is_empty() => {
                answers.extend(self.soa().filter(|_| asks(RecordType::SOA)));
                if asks(RecordType::NS) {
                    let server = self.target(&self.server(), &mut reply.additionals);
                    answers.extend(server.map(|it| RData::NS(NS(it))));
                }
            }
            Some(entry) => {
                for (kind, addresses) in [(RecordType::A, &entry.v4), (RecordType::AAAA, &entry.v6)]
                {
                    if asks(kind) {
                        answers.extend(rotated(addresses, rotation).take(most).map(address));
                    }
                }
                // Not for ANY, whose answer may be a subset (RFC 8482).
                if question.query_type == RecordType::SRV {
                    let ports = rotated(&entry.ports, rotation).take(most);
                    answers = self.services(ports, &mut reply.additionals);
                }
            }
        }
        let record = |data| self.record(question.name.clone(), data);
        reply.answers = answers.into_iter().map(record).collect();
        // Resolvers cache a negative answer by its SOA record (RFC 2308).
        if reply.answers.is_empty()
            && let Some((apex, soa)) = self.apex().name().zip(self.soa())
        {
            reply.authorities.push(self.record(apex, soa));
        }
    }

    fn entry(&self) -> Option<&Entry> {
        let datacenter = Key::from(self.zones.datacenter.as_str());
        let short = self.key.below(&datacenter);
        let short = short.filter(|_| self.form == Form::Consul);
        let entry = short.and_then(|key| self.index.find(self.form, &key));
        entry.or_else(|| self.index.find(self.form, &self.key))
    }

    /// SRV records. The addresses of each target are added once.
    fn services<'a>(
        &self,
        ports: impl Iterator<Item = &'a (Key, u16)>,
        additionals: &mut Vec<Record>,
    ) -> Vec<RData> {
        let mut names = BTreeMap::new();
        let record = |(target, port): &'a (Key, u16)| {
            let name = names.entry(target);
            let name = name.or_insert_with(|| self.target(target, additionals));
            Some(RData::SRV(SRV::new(1, 1, *port, name.clone()?)))
        };
        ports.filter_map(record).collect()
    }

    /// Returns the full name of a host, and adds its addresses to `additionals`.
    fn target(&self, host: &Key, additionals: &mut Vec<Record>) -> Option<Name> {
        let name = self.absolute(host)?;
        let entry = self.index.find(self.form, host).into_iter();
        let addresses = entry.flat_map(|it| it.v4.iter().chain(&it.v6));
        additionals.extend(addresses.map(|it| self.record(name.clone(), address(it))));
        Some(name)
    }

    fn absolute(&self, host: &Key) -> Option<Name> {
        let parent = match self.form {
            Form::Own => self.apex(),
            Form::Consul => self.apex().child(self.zones.datacenter.as_str()),
        };
        parent.join(host).name()
    }

    fn apex(&self) -> Key {
        match self.form {
            Form::Own => self.zones.zone.key().clone(),
            Form::Consul => Key::from(CONSUL),
        }
    }

    fn server(&self) -> Key {
        index::node_key(&self.zones.node)
    }

    /// The serial number and the times are constant, since there are no secondary servers.
    fn soa(&self) -> Option<RData> {
        let mailbox = self.apex().child("hostmaster").name()?;
        let server = self.absolute(&self.server());
        let server = server.or_else(|| self.apex().name())?;
        let soa = SOA::new(server, mailbox, 1, 3600, 600, 86_400, self.zones.ttl);
        Some(RData::SOA(soa))
    }

    fn record(&self, name: Name, data: RData) -> Record {
        Record::from_rdata(name, self.zones.ttl, data)
    }
}

/// The question, if it is of a kind that has answers.
fn question(operation: OpCode, query: Option<&Message>) -> Result<&Query, ResponseCode> {
    if operation != OpCode::Query {
        return Err(ResponseCode::NotImp);
    }
    let query = query.ok_or(ResponseCode::FormErr)?;
    let [question] = &query.queries[..] else {
        return Err(ResponseCode::FormErr);
    };
    if query.edns.as_ref().is_some_and(|it| it.version() > 0) {
        return Err(ResponseCode::BADVERS);
    }
    let is_transfer = [RecordType::AXFR, RecordType::IXFR].contains(&question.query_type);
    if is_transfer || question.query_class != DNSClass::IN {
        return Err(ResponseCode::Refused);
    }
    Ok(question)
}

fn limit(query: Option<&Message>, transport: Transport) -> u16 {
    let offered = query.and_then(|it| it.edns.as_ref()).map(Edns::max_payload);
    match transport {
        Transport::Stream => u16::MAX,
        Transport::Datagram => offered
            .unwrap_or(0)
            .clamp(SMALLEST_DATAGRAM, LARGEST_DATAGRAM),
    }
}

fn edns(asked: &Edns) -> Edns {
    let mut edns = Edns::new();
    edns.set_max_payload(LARGEST_DATAGRAM);
    edns.set_dnssec_ok(asked.flags().dnssec_ok);
    edns
}

fn rotated<T>(items: &[T], rotation: usize) -> impl Iterator<Item = &T> {
    let (last, first) = items.split_at(rotation.checked_rem(items.len()).unwrap_or(0));
    first.iter().chain(last)
}

const fn address(address: &IpAddr) -> RData {
    match *address {
        IpAddr::V4(address) => RData::A(A(address)),
        IpAddr::V6(address) => RData::AAAA(AAAA(address)),
    }
}

/// Additional records that do not fit are left out without the TC bit (RFC 2181, 9).
fn encode(mut reply: Message, limit: u16) -> Option<Vec<u8>> {
    let mut bytes = Vec::with_capacity(SMALLEST_DATAGRAM.into());
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    reply.emit(&mut encoder).ok()?;
    // The part of a record that did not fit stays in the buffer.
    let length = encoder.offset();
    bytes.truncate(length);
    let is_truncated = Header::from_bytes(&bytes).ok()?.metadata.truncation;
    if is_truncated && !reply.additionals.is_empty() {
        reply.additionals.clear();
        return encode(reply, limit);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests;
