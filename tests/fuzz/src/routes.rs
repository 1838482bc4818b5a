//! Labels with routes, and the hosts and paths that clients send to the proxy.

use model::route::Route;
use proxy::spelling;
use simulation::foreign::Target;

pub(crate) const TARGETS: [(&str, Target); 1] = [("routes", routes)];

/// Each route reads back, and has the spelling to which the proxy reduces requests. A reduced path has no dot segment.
fn routes(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for route in Route::parse_all(&text).unwrap_or_default() {
        assert_eq!(route.to_string().parse().as_ref(), Ok(&route));
        assert_eq!(
            spelling::host(route.host.as_bytes()).as_deref(),
            Ok(&*route.host)
        );
        let path = format!("{}/", route.path);
        assert_eq!(spelling::path(&path).as_deref(), Ok(path.as_bytes()));
    }
    if let Ok(host) = spelling::host(bytes) {
        assert!(host.is_ascii() && host == host.to_ascii_lowercase());
    }
    if let Ok(path) = spelling::path(&text) {
        let segments = Vec::from_iter(path.split(|byte| *byte == b'/').skip(1));
        assert!(
            segments
                .iter()
                .all(|segment| !matches!(segment, [b'.'] | [b'.', b'.']))
        );
        assert!(
            segments
                .iter()
                .rev()
                .skip(1)
                .all(|segment| !segment.is_empty())
        );
    }
}
