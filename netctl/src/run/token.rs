//! `netctl token`.

use std::io::{self, Write};

use api::{Client, NodeApi as _, TokenSecret, TokenSpec};

use super::each::each;
use super::print;
use crate::args::token::TokenVerb;
use crate::failure::Failure;
use crate::output::Shown as _;

pub(super) async fn execute(
    client: &Client,
    verb: TokenVerb,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match verb {
        TokenVerb::Create {
            name,
            role,
            expires,
            format,
        } => {
            // A template that fails afterwards would lose the secret.
            let human = |it: &TokenSecret| vec![it.secret.clone()];
            print::object(&TokenSecret::example(), &format, human, &mut io::sink())?;
            let spec = TokenSpec {
                name,
                role,
                lifetime_ms: expires,
            };
            print::object(&client.create_token(&spec).await?, &format, human, out)
        }
        TokenVerb::Ls { list } => print::rows(&client.tokens().await?, &list, out),
        TokenVerb::Rm { names } => {
            let remove = async |name: &str| Ok(client.remove_token(name).await?.name);
            each(&names, remove).await?.report(out)
        }
    }
}
