//! Requests about the network policy.

use crate::args::policy::PolicyVerb;
use crate::output::{Format, Style, TemplateError};

/// A request about the network policy, of all services or of those in a stack.
#[derive(Debug)]
pub(crate) enum PolicyRequest {
    List(Option<String>, Style),
    Denials(Style),
    Suggest(Option<String>, Format),
}

pub(super) fn request(verb: PolicyVerb) -> Result<PolicyRequest, TemplateError> {
    Ok(match verb {
        PolicyVerb::Ls { stack, list } => PolicyRequest::List(stack, list.read()?),
        PolicyVerb::Denials { list } => PolicyRequest::Denials(list.read()?),
        PolicyVerb::Suggest { stack, format } => PolicyRequest::Suggest(stack, format.read()?),
    })
}
