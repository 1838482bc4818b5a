//! Input and output of a process as frames, in the format that Docker's clients know: the kind, three zeros, the length as four
//! bytes, the data. A stream begins with the byte [`ATTACH`] or with an [`Exec`](crate::Exec).

use std::io::{self, Read, Write};

/// On [`CONTROL`](crate::CONTROL): the connection becomes a stream of the task's own input and output.
pub const ATTACH: u8 = 0x80;

/// Likewise: a container that waits for its first client starts without one.
pub const GO: u8 = 0x81;

/// To the process: its input; without data, the end of it.
pub const INPUT: u8 = 0;
/// From the process: its standard output.
pub const OUTPUT: u8 = 1;
/// From the process: its standard error.
pub const ERROR: u8 = 2;
/// The last frame: the exit code, four bytes.
pub const END: u8 = 3;
/// The last frame if the process could not be started: the reason.
pub const FAILED: u8 = 4;
/// To the terminal of the process: its rows and columns, two bytes each.
pub const SIZE: u8 = 5;

const HEADER: usize = 8;
/// Maximum length of the data in a frame.
const MAX_LENGTH: usize = 1 << 20;

/// The beginning of a frame.
#[must_use]
pub fn header(kind: u8, data: &[u8]) -> [u8; HEADER] {
    let length = u32::try_from(data.len()).unwrap_or(u32::MAX);
    let [a, b, c, d] = length.to_be_bytes();
    [kind, 0, 0, 0, a, b, c, d]
}

/// Writes a frame.
///
/// # Errors
/// When the stream does.
pub fn write(stream: &mut impl Write, kind: u8, data: &[u8]) -> io::Result<()> {
    stream.write_all(&header(kind, data))?;
    stream.write_all(data)?;
    stream.flush()
}

/// Reads a frame; `None` at the end of the stream.
///
/// # Errors
/// When the stream ends within a frame, or a frame is too long.
pub fn read(stream: &mut impl Read) -> io::Result<Option<(u8, Vec<u8>)>> {
    let mut header = [0; HEADER];
    if stream.read(&mut header[..1])? == 0 {
        return Ok(None);
    }
    stream.read_exact(&mut header[1..])?;
    let [kind, _, _, _, a, b, c, d] = header;
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    if length > MAX_LENGTH {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a long frame"));
    }
    let mut data = vec![0; length];
    stream.read_exact(&mut data)?;
    Ok(Some((kind, data)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_read_as_they_were_written() {
        let mut stream = Vec::new();
        write(&mut stream, OUTPUT, b"hello").unwrap();
        write(&mut stream, INPUT, b"").unwrap();
        let mut rest = stream.as_slice();
        assert_eq!(read(&mut rest).unwrap(), Some((OUTPUT, b"hello".to_vec())));
        assert_eq!(read(&mut rest).unwrap(), Some((INPUT, Vec::new())));
        assert_eq!(read(&mut rest).unwrap(), None);
        assert!(read(&mut &stream[..10]).is_err());
        assert!(read(&mut &[1, 0, 0, 0, 255, 0, 0, 0][..]).is_err());
    }
}
