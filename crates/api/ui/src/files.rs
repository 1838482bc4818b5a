//! The files of the page. They are embedded as they are in `web/`, so that a build needs no Node.js.

macro_rules! embed {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../web/", $name)))),*] };
}

pub(crate) const FILES: &[(&str, &str)] = embed! {
    "index.html" "icon.svg" "style.css"
    "src/main.js" "src/api.js" "src/format.js" "src/html.js" "src/login.js" "src/route.js" "src/state.js"
    "src/parts/action.js" "src/parts/basics.js" "src/parts/chart.js" "src/parts/events.js" "src/parts/graph.js"
    "src/parts/canary.js" "src/parts/http.js"
    "src/parts/logs.js" "src/parts/problems.js" "src/parts/spec.js" "src/parts/tasks.js" "src/parts/usage.js"
    "src/screens/history.js" "src/screens/node.js" "src/screens/nodes.js" "src/screens/now.js"
    "src/screens/service.js" "src/screens/services.js" "src/screens/stack.js" "src/screens/task.js"
    "src/screens/traffic.js" "src/screens/upkeep.js"
    "vendor/dagre.js" "vendor/hooks.js" "vendor/htm.js" "vendor/preact.js" "vendor/uplot.css" "vendor/uplot.js"
    "vendor/LICENSES.txt"
};

/// The media type and the text at the path of a request.
pub(crate) fn find(path: &str) -> Option<(&'static str, &'static str)> {
    let wanted = if path == "/" {
        "index.html"
    } else {
        path.strip_prefix('/')?
    };
    let (name, text) = FILES.iter().find(|(name, _)| *name == wanted)?;
    let kind = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    };
    Some((kind, text))
}
