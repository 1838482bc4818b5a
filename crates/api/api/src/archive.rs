//! Tar archives of any size, as streams of bytes.

use std::error::Error;
use std::io::{self, Read};

use http_body_util::BodyExt as _;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Bytes};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::body::Channel;

/// Size of the parts in which a file is sent.
const STEP: usize = 1 << 20;
/// Parts that may wait.
const QUEUE: usize = 4;

/// An archive. One that is cut off ends with an error.
pub type Archive = UnsyncBoxBody<Bytes, io::Error>;

/// The archive that is the body of a request or response.
pub fn archive<B>(body: B) -> Archive
where
    B: Body<Data = Bytes, Error: Error + Send + Sync + 'static> + Send + 'static,
{
    body.map_err(io::Error::other).boxed_unsync()
}

/// Reads an archive on another thread, as fast as it is received.
pub fn read_archive(mut file: impl Read + Send + 'static) -> Archive {
    let (mut parts, body) = Channel::<Bytes, io::Error>::new(QUEUE);
    let runtime = Handle::current();
    spawn_blocking(move || {
        loop {
            let mut part = Vec::with_capacity(STEP);
            match file.by_ref().take(STEP as u64).read_to_end(&mut part) {
                Ok(1..) if runtime.block_on(parts.send_data(part.into())).is_ok() => {}
                Ok(_) => return,
                Err(error) => return parts.abort(error),
            }
        }
    });
    body.boxed_unsync()
}
