//! Finds addresses in the settings of services.

use std::net::IpAddr;

use ipnetwork::IpNetwork;

/// The IPv4 addresses and prefixes in a text. A bare one that ends with 0 is taken for a prefix of 24 bits.
pub(crate) fn prefixes(text: &str) -> Vec<IpNetwork> {
    let lines = text
        .lines()
        .filter(|it| !it.to_lowercase().starts_with("no_proxy="));
    let words =
        lines.flat_map(|it| it.split(|it: char| !it.is_ascii_digit() && !"./".contains(it)));
    let read = |word: &str| {
        let mut parts = word.trim_start_matches('/').split('/');
        let address = parts.next()?.parse::<IpAddr>().ok()?;
        let is_prefix = matches!(address, IpAddr::V4(it) if it.octets()[3] == 0);
        // After the address of a host, it may be the number of a database.
        let length = parts.next().and_then(|it| it.parse().ok()).unwrap_or(24);
        let prefix = IpNetwork::new(address, if is_prefix { length } else { 32 });
        prefix.ok().filter(|_| !address.is_unspecified())
    };
    words.filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_prefixes_are_found_in_urls_and_lists() {
        let text = "redis://192.0.2.1/0 from 10.0.0.0/8;listen 0.0.0.0:80 allow 10.1.2.0 v1.2.3 0.0.0.0/0\nNO_PROXY=10.2.0.0/16";
        let found = Vec::from_iter(prefixes(text).iter().map(ToString::to_string));
        assert_eq!(found, ["192.0.2.1/32", "10.0.0.0/8", "10.1.2.0/24"]);
    }
}
