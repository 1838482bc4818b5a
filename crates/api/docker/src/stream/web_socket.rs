//! The server's side of a WebSocket (RFC 6455) that carries a stream of bytes.

use std::io;

use axum::body::Body;
use axum::http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, UPGRADE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use tokio::io::{
    AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream, split,
};
use tokio::sync::Mutex;

use crate::error::{Error, Result};

/// RFC 6455, section 1.3.
const GUID: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
const BINARY: u8 = 2;
const CLOSE: u8 = 8;
const PING: u8 = 9;
const PONG: u8 = 10;
/// The status of a close frame for a normal end.
const NORMAL: [u8; 2] = 1000_u16.to_be_bytes();
/// Limit of a client's frame, in bytes.
const MAX_FRAME: u64 = 32 << 20;

/// The answer to an opening handshake.
pub(super) fn accept(headers: &HeaderMap) -> Result<Response> {
    let key = headers.get(SEC_WEBSOCKET_KEY);
    let key = key.ok_or_else(|| Error::invalid("the request does not open a WebSocket"))?;
    let hash = digest(&SHA1_FOR_LEGACY_USE_ONLY, &[key.as_bytes(), GUID].concat());
    let headers = [
        (CONNECTION, "Upgrade".to_owned()),
        (UPGRADE, "websocket".to_owned()),
        (SEC_WEBSOCKET_ACCEPT, STANDARD.encode(hash)),
    ];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers, Body::empty()).into_response())
}

/// Copies between messages and a stream until one side ends.
pub(super) async fn relay(client: impl AsyncRead + AsyncWrite, stream: DuplexStream) {
    let ((mut from_client, to_client), (mut output, mut input)) = (split(client), split(stream));
    // Both directions send frames.
    let to_client = Mutex::new(to_client);
    let speak = async {
        loop {
            match read(&mut from_client).await? {
                (CLOSE, _) => return io::Result::Ok(()),
                (PING, data) => write(&mut *to_client.lock().await, PONG, &data).await?,
                (PONG, _) => {}
                // Output may be left when the process has ended.
                (_, data) => drop(input.write_all(&data).await),
            }
        }
    };
    let listen = async {
        let mut buffer = vec![0; super::BUFFER];
        while let count @ 1.. = output.read(&mut buffer).await? {
            write(&mut *to_client.lock().await, BINARY, &buffer[..count]).await?;
        }
        io::Result::Ok(())
    };
    tokio::select! {
        _ = speak => {}
        _ = listen => {}
    }
    // The client may have gone.
    let _ = write(&mut to_client.into_inner(), CLOSE, &NORMAL).await;
}

/// Reads a frame: its opcode and its payload.
async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(u8, Vec<u8>)> {
    let [first, second] = from.read_u16().await?.to_be_bytes();
    let length = match second & 0x7f {
        126 => from.read_u16().await?.into(),
        127 => from.read_u64().await?,
        length => length.into(),
    };
    if second & 0x80 == 0 || length > MAX_FRAME {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mask = from.read_u32().await?.to_be_bytes();
    let mut data = Vec::new();
    from.take(length).read_to_end(&mut data).await?;
    for (byte, mask) in data.iter_mut().zip(mask.iter().cycle()) {
        *byte ^= mask;
    }
    Ok((first & 0x0f, data))
}

async fn write(to: &mut (impl AsyncWrite + Unpin), opcode: u8, data: &[u8]) -> io::Result<()> {
    let mut frame = vec![0x80 | opcode];
    match u16::try_from(data.len())
        .map_err(io::Error::other)?
        .to_be_bytes()
    {
        [0, length @ ..126] => frame.push(length),
        [high, low] => frame.extend([126, high, low]),
    }
    frame.extend_from_slice(data);
    to.write_all(&frame).await?;
    to.flush().await
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn the_examples_of_the_rfc_are_understood() {
        let key = "dGhlIHNhbXBsZSBub25jZQ==".parse().unwrap();
        let answer = accept(&HeaderMap::from_iter([(SEC_WEBSOCKET_KEY, key)])).unwrap();
        assert_eq!(
            answer.headers()[SEC_WEBSOCKET_ACCEPT],
            "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        );
        let ((mut client, server), (mut process, stream)) = (duplex(512), duplex(512));
        tokio::spawn(relay(server, stream));
        let hello = b"\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58";
        let frames = [&b"\x89"[..], hello, b"\x81", hello].concat();
        client.write_all(&frames).await.unwrap();
        let mut input = [0; 5];
        process.read_exact(&mut input).await.unwrap();
        assert_eq!(&input, b"Hello");
        process.write_all(&[b'x'; 256]).await.unwrap();
        drop(process);
        let mut output = Vec::new();
        client.read_to_end(&mut output).await.unwrap();
        let expected = [
            &b"\x8a\x05Hello\x82\x7e\x01\x00"[..],
            &[b'x'; 256],
            b"\x88\x02\x03\xe8",
        ];
        assert_eq!(output, expected.concat());
    }
}
