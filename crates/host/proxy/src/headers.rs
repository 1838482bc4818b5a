//! Checks and rewrites the fields of requests and answers (RFC 9110 §7.6, RFC 9113 §8.2).

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use http::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, FORWARDED, HOST, TE, TRANSFER_ENCODING, UPGRADE,
    VIA,
};
use http::{HeaderMap, HeaderName, HeaderValue, Uri, Version};
use model::Sources;

use crate::refusal::Refusal;

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// The sender of a request, and its scheme. A connection makes its fields once.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    pub(crate) address: IpAddr,
    pub(crate) is_https: bool,
    text: HeaderValue,
    forwarded: HeaderValue,
}

impl Client {
    pub(crate) fn new(address: IpAddr, is_https: bool) -> Self {
        let scheme = scheme(is_https);
        let forwarded = match address {
            IpAddr::V4(address) => format!("for={address};proto={scheme}"),
            IpAddr::V6(address) => format!("for=\"[{address}]\";proto={scheme}"),
        };
        let value = |text: String| HeaderValue::try_from(text).expect("an address is printable");
        Self {
            address,
            is_https,
            text: value(address.to_string()),
            forwarded: value(forwarded),
        }
    }

    /// The client that this peer states, if the peer is trusted. Only the entries that trusted peers appended are read.
    pub(crate) fn stated(
        &self,
        headers: &HeaderMap,
        trusted: &Sources,
    ) -> Result<Option<Self>, Refusal> {
        if !is_among(trusted, self.address) {
            return Ok(None);
        }
        let mut address = self.address;
        for entry in list(headers, &FORWARDED_FOR).rev() {
            // Falling back to the peer would let the request pass a list that admits the peer.
            address = parse_address(entry).ok_or(Refusal::BadClient)?;
            if !is_among(trusted, address) {
                break;
            }
        }
        let is_https = list(headers, &FORWARDED_PROTO)
            .next_back()
            .map_or(self.is_https, |scheme| {
                scheme.eq_ignore_ascii_case(b"https") || scheme.eq_ignore_ascii_case(b"wss")
            });
        Ok(Some(Self::new(address, is_https)))
    }
}

pub(crate) fn is_among(sources: &Sources, address: IpAddr) -> bool {
    sources.iter().any(|prefix| prefix.contains(address))
}

const fn scheme(is_https: bool) -> &'static str {
    if is_https { "https" } else { "http" }
}

fn parse_address(entry: &[u8]) -> Option<IpAddr> {
    let text = str::from_utf8(entry).ok()?;
    let with_port = || text.parse::<SocketAddr>().map(|address| address.ip());
    let address = text.parse::<IpAddr>().or_else(|_| with_port()).ok()?;
    Some(address.to_canonical())
}

/// The one `HOST[:PORT]` of a request.
pub(crate) fn authority(uri: &Uri, headers: &HeaderMap) -> Result<HeaderValue, Refusal> {
    let mut fields = headers.get_all(HOST).iter();
    match (uri.authority(), fields.next(), fields.next()) {
        (None, Some(field), None) => Ok(field.clone()),
        (Some(target), None, _) => target.as_str().try_into().map_err(|_| Refusal::BadHost),
        (Some(target), Some(field), None)
            if field
                .as_bytes()
                .eq_ignore_ascii_case(target.as_str().as_bytes()) =>
        {
            Ok(field.clone())
        }
        _ => Err(Refusal::BadHost),
    }
}

/// Refuses what hyper accepts, but a task might read otherwise. `length` is the one by which hyper reads the body.
pub(crate) fn check_framing(headers: &HeaderMap, length: Option<u64>) -> Result<(), Refusal> {
    let is_length = |value: &HeaderValue| {
        let digits = value.to_str().ok().filter(|text| !text.starts_with('+'));
        length.is_some() && digits.and_then(|text| text.parse().ok()) == length
    };
    if has_unknown_coding(headers) {
        Err(Refusal::UnknownCoding)
    } else if !headers.get_all(CONTENT_LENGTH).iter().all(is_length) {
        Err(Refusal::BadLength)
    } else {
        Ok(())
    }
}

pub(crate) fn has_unknown_coding(headers: &HeaderMap) -> bool {
    let mut codings = list(headers, &TRANSFER_ENCODING);
    codings
        .next()
        .is_some_and(|first| !first.eq_ignore_ascii_case(b"chunked") || codings.next().is_some())
}

/// Other upgrades do not pass: after one to h2c, a client could ask the task for paths that its route lacks.
pub(crate) fn has_websocket_upgrade(headers: &HeaderMap) -> bool {
    has(headers, &UPGRADE, "websocket") && has(headers, &CONNECTION, "upgrade")
}

pub(crate) fn set_websocket_upgrade(headers: &mut HeaderMap) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
}

/// Prepares a request's fields for the next hop, except those that name the client.
pub(crate) fn rewrite_request(headers: &mut HeaderMap, version: Version) {
    let takes_trailers = has(headers, &TE, "trailers");
    remove_hop_by_hop(headers);
    if takes_trailers {
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    // hyper sends the 100 when the body is first read, which is once a task has accepted the connection.
    if has(headers, &EXPECT, "100-continue") {
        headers.remove(EXPECT);
    }
    let via = if version == Version::HTTP_2 {
        if headers.get_all(COOKIE).iter().nth(1).is_some() {
            let joined = join(headers.get_all(COOKIE), b"; ");
            headers.insert(COOKIE, joined);
        }
        const { HeaderValue::from_static("2 netd") }
    } else if version == Version::HTTP_10 {
        const { HeaderValue::from_static("1.0 netd") }
    } else {
        const { HeaderValue::from_static("1.1 netd") }
    };
    headers.append(VIA, via);
}

/// Names the client. `stated` is what the peer says, if it is trusted.
pub(crate) fn set_client(
    headers: &mut HeaderMap,
    peer: &Client,
    stated: Option<&Client>,
    host: &HeaderValue,
) {
    let chain = if stated.is_some() {
        // A peer that does not know a spelling with underscores passes on the client's.
        remove_if(headers, |name| name.contains('_') && names_client(name));
        join(
            headers.get_all(FORWARDED_FOR).iter().chain([&peer.text]),
            b", ",
        )
    } else {
        remove_client(headers);
        peer.text.clone()
    };
    let client = stated.unwrap_or(peer);
    headers.insert(FORWARDED_FOR, chain);
    headers.insert(
        FORWARDED_PROTO,
        HeaderValue::from_static(scheme(client.is_https)),
    );
    headers
        .entry(FORWARDED_HOST)
        .or_insert_with(|| host.clone());
    headers.insert(REAL_IP, client.text.clone());
    headers.insert(FORWARDED, client.forwarded.clone());
}

pub(crate) fn remove_client(headers: &mut HeaderMap) {
    remove_if(headers, names_client);
}

/// CGI and its heirs do not tell an underscore from a hyphen.
fn names_client(name: &str) -> bool {
    let mut words = name.split(['-', '_']);
    matches!(
        [words.next(), words.next(), words.next(), words.next()],
        [Some("forwarded"), None, ..]
            | [Some("x"), Some("forwarded"), Some(_), _]
            | [Some("x"), Some("real"), Some("ip"), None]
    )
}

/// Removes the fields that concern one connection. hyper then frames the body anew.
pub(crate) fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let is_chunked = headers.contains_key(TRANSFER_ENCODING);
    // Names are looked up, not compared in pairs, since a client chooses how many there are.
    let named = list(headers, &CONNECTION).filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
    let named = named
        .filter_map(|name| str::from_utf8(name).ok())
        .filter(|name| headers.contains_key(*name));
    for name in Vec::from_iter(named.filter_map(|name| HeaderName::try_from(name).ok())) {
        headers.remove(name);
    }
    headers.remove(CONNECTION);
    remove_if(headers, |name| match name {
        "keep-alive"
        | "proxy-connection"
        | "proxy-authenticate"
        | "proxy-authorization"
        | "te"
        | "transfer-encoding"
        | "upgrade"
        | "http2-settings" => true,
        "content-length" => is_chunked,
        _ => false,
    });
}

/// Whether a head or trailers have gRPC's `UNKNOWN`, `INTERNAL`, `UNAVAILABLE` or `DATA_LOSS`.
pub(crate) fn has_grpc_error(headers: &HeaderMap) -> bool {
    let status = headers.get(const { HeaderName::from_static("grpc-status") });
    status.is_some_and(|status| matches!(status.as_bytes(), b"2" | b"13" | b"14" | b"15"))
}

fn remove_if(headers: &mut HeaderMap, is_unwanted: impl Fn(&str) -> bool) {
    for name in Vec::from_iter(
        headers
            .keys()
            .filter(|name| is_unwanted(name.as_str()))
            .cloned(),
    ) {
        headers.remove(name);
    }
}

fn has(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    list(headers, name).any(|entry| entry.eq_ignore_ascii_case(token.as_bytes()))
}

/// The entries of all fields of a name, which commas separate.
fn list<'map>(
    headers: &'map HeaderMap,
    name: &HeaderName,
) -> impl DoubleEndedIterator<Item = &'map [u8]> + use<'map> {
    (headers.get_all(name).into_iter())
        .flat_map(|value| value.as_bytes().split(|&byte| byte == b','))
        .map(<[u8]>::trim_ascii)
        .filter(|entry| !entry.is_empty())
}

fn join<'map, I: IntoIterator<Item = &'map HeaderValue>>(
    values: I,
    separator: &[u8],
) -> HeaderValue {
    let joined = Vec::from_iter(values.into_iter().map(HeaderValue::as_bytes)).join(separator);
    HeaderValue::from_maybe_shared(Bytes::from(joined)).expect("the parts are valid values")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_rightmost_address_that_is_not_trusted() {
        let trusted = Sources::read(["10.0.0.0/8"]).unwrap();
        let peer = Client::new([10, 0, 0, 1].into(), false);
        for (chain, expected) in [
            ("", Some("10.0.0.1")),
            ("192.0.2.1", Some("192.0.2.1")),
            ("forged, 192.0.2.9, 192.0.2.1, 10.0.0.2", Some("192.0.2.1")),
            ("192.0.2.9|x-forwarded-for: 192.0.2.1:80", Some("192.0.2.1")),
            ("10.0.0.3, 10.0.0.2", Some("10.0.0.3")),
            ("[2001:db8::1]:443", Some("2001:db8::1")),
            ("::ffff:192.0.2.1", Some("192.0.2.1")),
            ("192.0.2.1, unknown", None),
        ] {
            let headers = parse(&format!("x-forwarded-for: {chain}"));
            let client = peer.stated(&headers, &trusted).ok().flatten();
            assert_eq!(
                client.map(|client| client.address.to_string()).as_deref(),
                expected
            );
            assert!(
                peer.stated(&headers, &Sources::default())
                    .unwrap()
                    .is_none()
            );
        }
    }

    #[test]
    fn only_a_trusted_peer_keeps_its_statements() {
        let peer = Client::new([10, 0, 0, 1].into(), false);
        let stated = Client::new("2001:db8::1".parse().unwrap(), true);
        for (stated, expected) in [
            (
                None,
                "forwarded: for=10.0.0.1;proto=http|x-real-ip: 10.0.0.1|x-forwarded-for: 10.0.0.1|\
                    x-forwarded-host: a.test|x-forwarded-proto: http",
            ),
            (
                Some(&stated),
                "forwarded: for=\"[2001:db8::1]\";proto=https|x-real-ip: 2001:db8::1|x-forwarded-port: 1|\
                    x-forwarded-for: 2001:db8::1, 10.0.0.1|x-forwarded-host: b.test|x-forwarded-proto: https",
            ),
        ] {
            let mut headers = parse(
                "forwarded: x|x-real-ip: x|x_real_ip: x|x-forwarded_for: x|x-forwarded-port: 1|\
                 x-forwarded-for: 2001:db8::1|x-forwarded-host: b.test",
            );
            set_client(
                &mut headers,
                &peer,
                stated,
                &HeaderValue::from_static("a.test"),
            );
            assert_eq!(headers, parse(expected));
        }
    }

    #[test]
    fn fields_of_one_connection_do_not_pass() {
        for (given, expected) in [
            (
                "connection: A, close|connection: b|a: 1|b: 2|c: 3",
                "c: 3|via: 2 netd",
            ),
            (
                "keep-alive: 1|upgrade: h2c|proxy-authorization: x",
                "via: 2 netd",
            ),
            (
                "connection: te|te: gzip, Trailers",
                "te: trailers|via: 2 netd",
            ),
            ("te: gzip|expect: 100-Continue", "via: 2 netd"),
            (
                "transfer-encoding: chunked|content-length: 1",
                "via: 2 netd",
            ),
            ("cookie: a=1|cookie: b=2", "cookie: a=1; b=2|via: 2 netd"),
            ("via: 1.1 cdn", "via: 1.1 cdn|via: 2 netd"),
        ] {
            let mut headers = parse(given);
            rewrite_request(&mut headers, Version::HTTP_2);
            assert_eq!(headers, parse(expected), "{given}");
        }
    }

    #[test]
    fn a_body_has_one_length() {
        for (given, length, expected) in [
            ("content-length: 5", Some(5), Ok(())),
            ("transfer-encoding: Chunked", None, Ok(())),
            (
                "content-length: 5|content-length: 6",
                None,
                Err(Refusal::BadLength),
            ),
            ("content-length: 5", Some(0), Err(Refusal::BadLength)),
            ("content-length: x", None, Err(Refusal::BadLength)),
            (
                "transfer-encoding: gzip, chunked",
                None,
                Err(Refusal::UnknownCoding),
            ),
            (
                "transfer-encoding: chunked, chunked",
                None,
                Err(Refusal::UnknownCoding),
            ),
        ] {
            assert_eq!(check_framing(&parse(given), length), expected, "{given}");
        }
    }

    fn parse(fields: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in fields.split('|').filter_map(|field| field.split_once(": ")) {
            headers.append(HeaderName::try_from(name).unwrap(), value.parse().unwrap());
        }
        headers
    }
}
