//! `netctl token`, and clients that present a token.

use std::io::Write;
use std::path::PathBuf;

use api::{Client, NodeApi as _, TokenSecret};

use super::{each, show};
use crate::failure::Failure;
use crate::output::single;
use crate::request::TokenRequest;

/// The client of a socket, or of `http://HOST:PORT` with the token in `NETD_TOKEN`.
pub(super) fn client(socket: PathBuf) -> Result<Client, Failure> {
    let Some((scheme, address)) = socket.to_str().and_then(|it| it.split_once("://")) else {
        return Ok(Client::new(socket));
    };
    if scheme != "http" {
        let text = format!("netctl has no {scheme}://: give a socket's path, or http://HOST:PORT");
        return Err(Failure::Over(text));
    }
    let secret = std::env::var("NETD_TOKEN").unwrap_or_default();
    let secret = secret.trim().to_owned();
    let token = (!secret.is_empty()).then_some(TokenSecret { secret });
    Ok(Client::over_tcp(address.trim_end_matches('/'), token))
}

pub(super) async fn execute(
    client: &Client,
    request: TokenRequest,
    out: &mut impl Write,
) -> Result<(), Failure> {
    match request {
        TokenRequest::Create(spec, format) => {
            // A template that fails afterwards would lose the secret.
            let human = |it: &TokenSecret| vec![it.secret.clone()];
            let example = <TokenSecret as crate::output::Shown>::example();
            single(&example, &format, human, &mut std::io::sink())?;
            let secret = client.create_token(&spec).await?;
            Ok(single(&secret, &format, human, out)?)
        }
        TokenRequest::List(style) => show(client.tokens().await?, |_| true, &style, out),
        TokenRequest::Remove(names) => {
            let remove = async |name: &str| Ok(client.remove_token(name).await?.name);
            each(&names, remove).await?.report(out)
        }
    }
}
