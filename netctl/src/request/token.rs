//! Requests about API tokens.

use api::TokenSpec;

use crate::args::token::TokenVerb;
use crate::output::{Format, Style, TemplateError};

/// A request about API tokens.
#[derive(Debug)]
pub(crate) enum TokenRequest {
    Create(TokenSpec, Format),
    List(Style),
    Remove(Vec<String>),
}

pub(super) fn request(verb: TokenVerb) -> Result<TokenRequest, TemplateError> {
    Ok(match verb {
        TokenVerb::Create {
            name,
            role,
            expires,
            format,
        } => {
            let spec = TokenSpec {
                name,
                role,
                lifetime_ms: expires,
            };
            TokenRequest::Create(spec, format.read()?)
        }
        TokenVerb::Ls { list } => TokenRequest::List(list.read()?),
        TokenVerb::Rm { names } => TokenRequest::Remove(names),
    })
}
