//! Finds the route of a host and a path, in a time that does not depend on the number of routes.

use std::collections::HashMap;

use model::route::Route;

/// Routes with a value for each. Several services can claim a route, and the highest [`Rank`] has it.
pub(crate) struct Router<T> {
    hosts: HashMap<String, Host<T>>,
}

/// A service's generation, and its name, by which all nodes break a tie alike.
pub(crate) type Rank = (u64, String);

struct Host<T> {
    /// The claims of each path, in ascending order.
    paths: HashMap<Vec<u8>, Vec<(Rank, T)>>,
    /// No path is longer. It bounds the look-ups for a request with many segments.
    longest: usize,
}

impl<T> Router<T> {
    pub(crate) fn new() -> Self {
        Self {
            hosts: HashMap::new(),
        }
    }

    pub(crate) fn insert(&mut self, route: &Route, rank: Rank, value: T) {
        let host = self
            .hosts
            .entry(route.host.clone())
            .or_insert_with(|| Host {
                paths: HashMap::new(),
                longest: 0,
            });
        host.longest = host.longest.max(route.path.len());
        let claims = host.paths.entry(route.path.clone().into()).or_default();
        let index = claims.partition_point(|(other, _)| *other < rank);
        claims.reserve_exact(1);
        claims.insert(index, (rank, value));
    }

    pub(crate) fn remove(&mut self, route: &Route, service: &str) {
        let Some(host) = self.hosts.get_mut(&route.host) else {
            return;
        };
        if let Some(claims) = host.paths.get_mut(route.path.as_bytes()) {
            claims.retain(|((_, name), _)| name != service);
            if claims.is_empty() {
                host.paths.remove(route.path.as_bytes());
            }
        }
        if host.paths.is_empty() {
            self.hosts.remove(&route.host);
        }
    }

    /// The route with the longest prefix of whole segments. Both arguments are in their normal spelling.
    pub(crate) fn find(&self, host: &str, path: &[u8]) -> Option<&T> {
        let host = self.hosts.get(host)?;
        let claims = (0..=path.len().min(host.longest))
            .rev()
            .filter(|&end| path.get(end).is_none_or(|&byte| byte == b'/'))
            .find_map(|end| host.paths.get(&path[..end]))?;
        claims.last().map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exact_host_and_the_longest_prefix_of_whole_segments_win() {
        let mut router = Router::new();
        for route in
            Route::parse_all("a.test=1, a.test/api=2, a.test/api/v1=3, b.test/x=4").unwrap()
        {
            router.insert(&route, (0, String::new()), route.port.get());
        }
        for (host, path, expected) in [
            ("a.test", "/", Some(1)),
            ("a.test", "/apis", Some(1)),
            ("a.test", "/API", Some(1)),
            ("a.test", "/api", Some(2)),
            ("a.test", "/api/", Some(2)),
            ("a.test", "/api/v10", Some(2)),
            ("a.test", "/api/v1/a/b", Some(3)),
            ("b.test", "/x/y", Some(4)),
            ("b.test", "/", None),
            ("www.a.test", "/", None),
        ] {
            assert_eq!(
                router.find(host, path.as_bytes()).copied(),
                expected,
                "{host}{path}"
            );
        }
    }

    #[test]
    fn the_higher_generation_has_a_route_until_it_is_removed() {
        let (mut router, route) = (Router::new(), "a.test=80".parse().unwrap());
        for (generation, name) in [(2, "second"), (3, "third"), (1, "first")] {
            router.insert(&route, (generation, name.to_owned()), name);
        }
        for name in ["third", "second", "first"] {
            assert_eq!(router.find("a.test", b"/"), Some(&name));
            router.remove(&route, name);
        }
        assert!(router.hosts.is_empty());
    }
}
