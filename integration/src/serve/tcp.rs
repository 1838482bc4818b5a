//! HTTP with persistent connections: `GET /`, `GET /bytes?n=N`, `POST /sink`.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::Server;
use crate::http::Head;
use crate::pattern::Pattern;

/// Size of one write in bytes.
const PIECE: usize = 64 * 1024;

pub(super) struct HttpServer {
    pub(super) server: Arc<Server>,
    pub(super) pattern: Arc<Pattern>,
}

/// Accepts connections for ever. Each thread accepts a connection and serves it to the end; if no
/// other thread is waiting, it starts one first. The number of threads is the maximum number of
/// parallel connections, and a new connection needs no new thread.
pub(super) fn serve(listener: &Arc<TcpListener>, service: &Arc<HttpServer>) {
    let waiting = Arc::new(AtomicUsize::new(0));
    worker(listener, service, &waiting);
}

fn worker(listener: &Arc<TcpListener>, service: &Arc<HttpServer>, waiting: &Arc<AtomicUsize>) {
    loop {
        waiting.fetch_add(1, Ordering::SeqCst);
        let accepted = listener.accept();
        if waiting.fetch_sub(1, Ordering::SeqCst) == 1 {
            let (listener, service, waiting) = (listener.clone(), service.clone(), waiting.clone());
            std::thread::spawn(move || worker(&listener, &service, &waiting));
        }
        if let Ok((stream, client)) = accepted {
            // Ignore clients that disconnect early.
            let _ = serve_connection(service, stream, client);
        }
    }
}

fn serve_connection(service: &HttpServer, stream: TcpStream, client: SocketAddr) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut writer = stream.try_clone()?;
    let mut reader = BufReader::with_capacity(PIECE, stream);
    while let Some(head) = Head::read(&mut reader)? {
        let close = head.closes();
        respond(service, &head, client, (&mut reader, &mut writer))?;
        if close {
            break;
        }
    }
    Ok(())
}

type Ends<'a> = (&'a mut BufReader<TcpStream>, &'a mut TcpStream);

fn respond(
    service: &HttpServer,
    head: &Head,
    client: SocketAddr,
    ends: Ends<'_>,
) -> io::Result<()> {
    let (reader, writer) = ends;
    if service.server.broken {
        let status = "500 Internal Server Error";
        return write_status(writer, head, status, "text/plain", "broken\n");
    }
    let target = head.word(1);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    match (head.word(0), path) {
        ("GET", "/") => write_whole(writer, head, &answer_body(service, head, client)),
        ("GET", "/bytes") => match query.strip_prefix("n=").and_then(|n| n.parse().ok()) {
            Some(length) => write_bytes(service, head, length, writer),
            None => write_status(writer, head, "400 Bad Request", "text/plain", "say ?n=N\n"),
        },
        ("POST", "/sink") => {
            let count = receive_body(service, head.content_length()?, reader)?;
            write_whole(writer, head, &("text/plain", count))
        }
        _ => {
            let text = "there are GET /, GET /bytes?n=N and POST /sink\n";
            write_status(writer, head, "404 Not Found", "text/plain", text)
        }
    }
}

fn answer_body(service: &HttpServer, head: &Head, client: SocketAddr) -> (&'static str, String) {
    let answer = service.server.answer(client);
    if head
        .header("accept")
        .is_some_and(|kinds| kinds.contains("application/json"))
    {
        let (address, port) = (answer.client.ip(), answer.client.port());
        let json = serde_json::json!({
            "task": answer.task, "node": answer.node, "client": address, "port": port,
        });
        return ("application/json", format!("{json}\n"));
    }
    ("text/plain", format!("{answer}\n"))
}

/// Reads a body; returns its length, and whether it matches the pattern.
fn receive_body(
    service: &HttpServer,
    length: u64,
    reader: &mut BufReader<TcpStream>,
) -> io::Result<String> {
    let (mut count, mut intact) = (0u64, true);
    while count < length {
        let bytes = reader.fill_buf()?;
        if bytes.is_empty() {
            return Err(crate::http::cut());
        }
        let take = bytes
            .len()
            .min(usize::try_from(length - count).unwrap_or(usize::MAX));
        intact &= service.pattern.matches(count, &bytes[..take]);
        count += take as u64;
        reader.consume(take);
    }
    Ok(format!(
        "{count} bytes, {}\n",
        if intact { "intact" } else { "not the pattern" }
    ))
}

fn write_bytes(
    service: &HttpServer,
    head: &Head,
    length: u64,
    writer: &mut TcpStream,
) -> io::Result<()> {
    write_head(writer, head, ("200 OK", "application/octet-stream"), length)?;
    let mut offset = 0;
    while offset < length {
        let wanted = usize::try_from(length - offset).unwrap_or(PIECE).min(PIECE);
        let piece = service.pattern.at(offset, wanted);
        writer.write_all(piece)?;
        offset += piece.len() as u64;
    }
    Ok(())
}

fn write_whole(
    writer: &mut TcpStream,
    head: &Head,
    (kind, body): &(&str, String),
) -> io::Result<()> {
    write_status(writer, head, "200 OK", kind, body)
}

fn write_status(
    writer: &mut TcpStream,
    head: &Head,
    status: &str,
    kind: &str,
    body: &str,
) -> io::Result<()> {
    let text = format!(
        "{}{body}",
        head_text(head, (status, kind), body.len() as u64)
    );
    writer.write_all(text.as_bytes())
}

fn write_head(
    writer: &mut TcpStream,
    head: &Head,
    what: (&str, &str),
    length: u64,
) -> io::Result<()> {
    writer.write_all(head_text(head, what, length).as_bytes())
}

fn head_text(head: &Head, (status, kind): (&str, &str), length: u64) -> String {
    let close = if head.closes() {
        "Connection: close\r\n"
    } else {
        ""
    };
    format!("HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {length}\r\n{close}\r\n")
}
