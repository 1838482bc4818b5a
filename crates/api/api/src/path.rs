//! Paths and headers. The routes are in the table of [`mod@crate::operations`].

/// Where netd listens unless told otherwise.
pub const SOCKET: &str = "/run/netd/netd.sock";

/// The header with an argument that fits neither the query nor the body.
pub const ARGUMENT: &str = "netd-argument";
/// The beginning of every route.
pub const PREFIX: &str = "/netd/v1";
/// Header of a question to a manager: the answer is what it knows, though too few others may be reachable to say
/// whether that is the newest.
pub const STALE: &str = "netd-stale";
/// Frames: the kind in a byte, three zeros, the length in four bytes, the data. Kinds of the client are 0, input, which ends with
/// an empty frame, and 5, rows and columns of the terminal, two bytes each. Kinds of netd are 1 for output, 2 for errors, 3 for
/// the exit code in four bytes, and 4 for the reason why there is no process.
pub const STREAM: &str = "netd-stream";

/// The path with further parameters, whatever characters their values have.
#[must_use]
pub fn with(path: &str, parameters: &[(&str, &str)]) -> String {
    let mut path = String::from(path);
    for (name, value) in parameters {
        path.push(if path.contains('?') { '&' } else { '?' });
        path.extend([*name, "=", &escape(value)]);
    }
    path
}

/// Escapes all but the unreserved characters of RFC 3986 §2.3.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_~.".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_cannot_leave_their_segment() {
        assert_eq!(escape("web-1.a_b"), "web-1.a_b");
        let query = with("/trace", &[("a", "x&y=1"), ("b", "[::]:1")]);
        assert_eq!(query, "/trace?a=x%26y%3D1&b=%5B%3A%3A%5D%3A1");
        assert_eq!(escape("../x?y#ä"), "..%2Fx%3Fy%23%C3%A4");
    }
}
