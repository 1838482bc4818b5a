//! `netctl ui`: serves the web UI on loopback, with the rights of this process.

use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::sync::Arc;

use api::{AccessRole, Caller, Client, NodeApi as _};
use tokio::net::TcpListener;
use ui::{Codes, Session};

use crate::args::monitoring::Ui;
use crate::failure::Failure;
use crate::message;
use crate::output::OutputError;

const PORT: u16 = 9324;

/// Prints a link, and another one whenever that has been used.
pub(super) async fn serve(
    client: Client,
    options: Ui,
    out: &mut impl Write,
) -> Result<(), Failure> {
    let api = Arc::new(client.content());
    // A worker refuses here, and not only in the page.
    api.overview().await?;
    let listener = listen(options.port).await;
    let listener = listener.map_err(|error| {
        Failure::Over(format!(
            "listen on 127.0.0.1: {error}; choose another port with --port"
        ))
    })?;
    let address = listener.local_addr().map_err(Failure::Start)?;
    let role = if options.read_only {
        AccessRole::Read
    } else {
        AccessRole::Operate
    };
    let (access, mut codes) = Codes::new(Session {
        api,
        role,
        caller: Caller::Unknown,
    });
    tokio::spawn(axum::serve(listener, ui::router(Arc::new(access))).into_future());
    let mut hint = "Open this link, which works once. Ctrl-C ends the UI.";
    loop {
        // The link matters, not the hint.
        message::note(hint);
        let written = writeln!(out, "http://{address}/#code={}", *codes.borrow_and_update());
        written
            .and_then(|()| out.flush())
            .map_err(OutputError::Write)?;
        if codes.changed().await.is_err() {
            return Ok(());
        }
        hint = "A browser has opened the link. For another browser:";
    }
}

async fn listen(port: Option<u16>) -> io::Result<TcpListener> {
    match TcpListener::bind((Ipv4Addr::LOCALHOST, port.unwrap_or(PORT))).await {
        Err(_) if port.is_none() => TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await,
        bound => bound,
    }
}
