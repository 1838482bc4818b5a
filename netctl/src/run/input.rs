//! Reads a file that a command sends.

use std::io::{self, Read};
use std::path::Path;

use crate::failure::Failure;

/// The contents of a file; `-` is standard input.
pub(super) fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let mut data = Vec::new();
    let read = if file == Path::new("-") {
        io::stdin().read_to_end(&mut data)
    } else {
        std::fs::File::open(file).and_then(|mut file| file.read_to_end(&mut data))
    };
    match read {
        Ok(_) => Ok(data),
        Err(source) => Err(Failure::File {
            file: file.to_owned(),
            source,
        }),
    }
}
