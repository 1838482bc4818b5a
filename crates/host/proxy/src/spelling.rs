//! Reduces the spellings of a host or a path to the one that routes have. The task gets what the client wrote.

use std::borrow::Cow;

/// A host or a path that no route may match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadSpelling {
    Host,
    Path,
}

/// The name in `HOST[:PORT]`, in lower case and without a final dot.
///
/// # Errors
/// When it is no name or address.
pub fn host(authority: &[u8]) -> Result<Cow<'_, str>, BadSpelling> {
    let text = str::from_utf8(authority).map_err(|_| BadSpelling::Host)?;
    let name = match text.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => text,
    };
    let name = name.strip_suffix('.').unwrap_or(name);
    let is_valid = match name
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(address) => address.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !name.is_empty() && name.bytes().all(is_unreserved),
    };
    if !is_valid {
        Err(BadSpelling::Host)
    } else if name.bytes().any(|byte| byte.is_ascii_uppercase()) {
        Ok(name.to_ascii_lowercase().into())
    } else {
        Ok(name.into())
    }
}

/// The path without repeated slashes, and with its unreserved characters decoded.
///
/// # Errors
/// When it is relative, or has a dot segment in any spelling.
pub fn path(text: &str) -> Result<Cow<'_, [u8]>, BadSpelling> {
    let bytes = text.as_bytes();
    if !text.starts_with('/') {
        return Err(BadSpelling::Path);
    }
    let is_unusual = |pair: &[u8]| matches!(pair, [_, b'%' | b'\\'] | [b'/', b'/' | b'.']);
    if !bytes.windows(2).any(is_unusual) {
        return Ok(bytes.into());
    }
    // Some servers decode a path before they split it, take a backslash for a slash, or cut a segment at a semicolon.
    let decoded = decode(bytes, |_| true);
    let mut segments = decoded.split(|byte| matches!(byte, b'/' | b'\\'));
    if segments.any(|segment| {
        matches!(
            segment,
            [b'.'] | [b'.', b'.'] | [b'.', b';', ..] | [b'.', b'.', b';', ..]
        )
    }) {
        return Err(BadSpelling::Path);
    }
    let mut normal = decode(bytes, is_unreserved);
    normal.dedup_by(|next, previous| (*previous, *next) == (b'/', b'/'));
    Ok(normal.into())
}

fn decode(mut rest: &[u8], is_wanted: fn(u8) -> bool) -> Vec<u8> {
    let mut decoded = Vec::with_capacity(rest.len());
    while let Some(&first) = rest.first() {
        let escaped = escaped(rest).filter(|byte| is_wanted(*byte));
        decoded.push(escaped.unwrap_or(first));
        rest = &rest[if escaped.is_some() { 3 } else { 1 }..];
    }
    decoded
}

fn escaped(text: &[u8]) -> Option<u8> {
    let &[b'%', high, low, ..] = text else {
        return None;
    };
    let digit = |byte| char::from(byte).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

const fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~')
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn a_host_has_one_spelling() {
        for (text, expected) in [
            ("a.test", Some("a.test")),
            ("A.Test.:8443", Some("a.test")),
            ("a.test:", Some("a.test")),
            ("[::1]:80", Some("[::1]")),
            ("[::1]", Some("[::1]")),
            ("", None),
            (":80", None),
            ("a.test:x", None),
            ("a.test:80:80", None),
            ("a.test:80@b.test", None),
            ("a.test, b.test", None),
            ("a.test/b", None),
            ("%61.test", None),
        ] {
            assert_eq!(host(text.as_bytes()).ok().as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn a_path_has_one_spelling() {
        for (text, expected) in [
            ("/", "/"),
            ("/%61p%49", "/apI"),
            ("//api///v1/", "/api/v1/"),
            ("/a%2Fb%20", "/a%2Fb%20"),
            ("/%2561", "/%2561"),
            ("/100%/%6", "/100%/%6"),
            ("/.well-known/.../a..", "/.well-known/.../a.."),
        ] {
            assert_eq!(path(text).unwrap(), expected.as_bytes(), "{text}");
        }
    }

    #[test]
    fn dot_segments_are_refused_in_any_spelling() {
        for text in [
            "",
            "*",
            "/.",
            "/..",
            "/a/./b",
            "/a/../b",
            "/%2e%2E/b",
            "/.%2e",
            "/a/..%2fb",
            "/a%2f..",
            "/a\\..\\b",
            "/a%5c..",
            "/a/..;x/b",
        ] {
            assert_eq!(path(text), Err(BadSpelling::Path), "{text}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn encoding_and_slashes_change_no_path(characters in prop::collection::vec(("[a.~/]", any::<bool>()), 0..12)) {
            let (mut plain, mut disguised) = ("/".to_owned(), "/".to_owned());
            for (character, is_disguised) in characters {
                plain += &character;
                disguised += &match (character.as_bytes()[0], is_disguised) {
                    (b'/', true) => "//".to_owned(),
                    (byte, true) => format!("%{byte:02x}"),
                    (_, false) => character,
                };
            }
            prop_assert_eq!(path(&plain), path(&disguised));
        }

        #[test]
        fn any_text_is_refused_or_does_not_grow(text in "/?[aF2e%./\\\\;:\\[\\]ü]{0,12}") {
            prop_assert!(path(&text).map_or(0, |normal| normal.len()) <= text.len());
            prop_assert!(host(text.as_bytes()).map_or(0, |name| name.len()) <= text.len());
        }
    }
}
