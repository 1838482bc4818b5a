//! Requests for the traffic map.

use crate::output::{Format, Style, TemplateError, Width};

/// A request for the traffic of the cluster, or of a stack.
#[derive(Debug)]
pub(crate) struct TrafficRequest {
    pub(crate) stack: Option<String>,
    pub(crate) watch: bool,
    /// `None` for a graph.
    pub(crate) style: Option<Style>,
}

pub(super) fn request(
    stack: Option<String>,
    watch: bool,
    format: Option<&str>,
) -> Result<TrafficRequest, TemplateError> {
    let style = match format {
        Some("dot") => None,
        format => Some(Style {
            format: Format::parse(format)?,
            quiet: false,
            width: Width::Full,
        }),
    };
    Ok(TrafficRequest {
        stack,
        watch,
        style,
    })
}
