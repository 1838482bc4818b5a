//! Members of tar archives that others have written.
//!
//! The tar crate reads extension headers of any size into memory, and splits PAX records at line feeds, which names and
//! attributes may contain. This module limits the headers, and parses the records by their lengths.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use tar::{Archive, EntryType, Header};

use crate::tree::clean;

const BLOCK: usize = 512;
/// Maximum size of all headers of one member.
const MAX_HEADERS: usize = 2 << 20;

type Records = BTreeMap<Vec<u8>, Vec<u8>>;

/// A file in an archive.
pub(crate) struct Member<'a> {
    pub(crate) header: Header,
    /// From the root of the archive.
    pub(crate) path: PathBuf,
    /// The target of a link, as stated.
    pub(crate) link: Option<PathBuf>,
    /// PAX records.
    pub(crate) records: Records,
    pub(crate) content: &'a mut dyn Read,
}

impl Member<'_> {
    /// User and group; `None` for numbers that no file can have.
    pub(crate) fn owner(&self) -> Option<(u32, u32)> {
        let id = |key: &[u8], stated: io::Result<u64>| {
            let record = self.records.get(key);
            // Some archives leave the field empty.
            let id = record.map_or_else(|| Some(stated.unwrap_or(0)), |it| number(it))?;
            u32::try_from(id).ok().filter(|it| *it != u32::MAX)
        };
        id(b"uid", self.header.uid()).zip(id(b"gid", self.header.gid()))
    }
}

/// Visits all members. It reads no further than the end marker.
pub(crate) fn each<E>(
    source: impl Read,
    unreadable: fn(io::Error) -> E,
    mut visit: impl FnMut(Member<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let seen = RefCell::default();
    let mut archive = Archive::new(Tap {
        source,
        seen: &seen,
    });
    for entry in archive.entries().map_err(unreadable)? {
        let mut entry = entry.map_err(unreadable)?;
        let header = entry.header().clone();
        let stored = if header.entry_type().is_gnu_sparse() {
            header.entry_size().map_err(unreadable)?
        } else {
            entry.size()
        };
        let headers = seen.borrow_mut().finish(stored);
        let records = records(&headers, stored);
        let records =
            records.ok_or_else(|| unreadable(io::Error::other("malformed PAX header")))?;
        if header.entry_type().is_pax_global_extensions() {
            continue;
        }
        let path = |bytes: &[u8]| Path::new(OsStr::from_bytes(bytes)).to_owned();
        let stated = |key: &[u8]| records.get(key).filter(|it| !it.is_empty());
        let name = stated(b"path").map_or_else(|| path(&header.path_bytes()), |it| path(it));
        let link = stated(b"linkpath").map(|it| path(it));
        visit(Member {
            path: clean(&name),
            link: link.or_else(|| header.link_name_bytes().map(|it| path(&it))),
            header,
            records,
            content: &mut entry,
        })?;
    }
    Ok(())
}

/// The records in the headers of a member of `size` bytes. GNU's long names count as records.
fn records(mut headers: &[u8], size: u64) -> Option<Records> {
    let mut records = Records::new();
    while let Some((block, rest)) = headers
        .split_at_checked(BLOCK)
        .filter(|it| !it.1.is_empty())
    {
        let header = Header::from_byte_slice(block);
        let kind = header.entry_type();
        let key: &[u8] = if kind == EntryType::GNULongName {
            b"path"
        } else if kind == EntryType::GNULongLink {
            b"linkpath"
        } else if kind == EntryType::XHeader {
            b""
        } else {
            break;
        };
        let length = usize::try_from(header.entry_size().ok()?).ok()?;
        let text = rest.get(..length)?;
        if key.is_empty() {
            parse(text, &mut records)?;
        } else {
            records.insert(key.to_vec(), text.split(|it| *it == 0).next()?.to_vec());
        }
        headers = rest.get(length.next_multiple_of(BLOCK)..)?;
    }
    // With another size the tar crate would take content for headers.
    let stated = records.get(b"size".as_slice());
    stated
        .is_none_or(|it| number(it) == Some(size))
        .then_some(records)
}

/// Each record is `LENGTH KEY=VALUE\n`, and its length counts all of that.
fn parse(mut text: &[u8], records: &mut Records) -> Option<()> {
    while text.first().is_some_and(|it| *it != 0) {
        let space = text.iter().position(|it| *it == b' ')?;
        let record;
        (record, text) = text.split_at_checked(usize::try_from(number(&text[..space])?).ok()?)?;
        let record = record.get(space + 1..)?.strip_suffix(b"\n")?;
        let equals = record.iter().position(|it| *it == b'=')?;
        records.insert(record[..equals].to_vec(), record[equals + 1..].to_vec());
    }
    Some(())
}

fn number(text: &[u8]) -> Option<u64> {
    str::from_utf8(text).ok()?.parse().ok()
}

/// Keeps the headers that are read through it.
struct Tap<'a, R> {
    source: R,
    seen: &'a RefCell<Seen>,
}

#[derive(Default)]
struct Seen {
    /// Bytes of content and padding before the next header.
    ahead: u64,
    headers: Vec<u8>,
}

impl Seen {
    /// Takes the headers of a member whose content has this size in the archive.
    fn finish(&mut self, size: u64) -> Vec<u8> {
        let padded = size.checked_next_multiple_of(BLOCK as u64);
        self.ahead = padded.unwrap_or(u64::MAX);
        std::mem::take(&mut self.headers)
    }
}

impl<R: Read> Read for Tap<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        let mut seen = self.seen.borrow_mut();
        let content = usize::try_from(seen.ahead).map_or(count, |it| it.min(count));
        seen.ahead -= content as u64;
        seen.headers.extend_from_slice(&buffer[content..count]);
        if seen.headers.len() > MAX_HEADERS {
            return Err(io::Error::other(
                "the headers of a file have more than 2 MiB",
            ));
        }
        Ok(count)
    }
}

#[cfg(test)]
mod tests {
    use tar::Builder;

    use super::*;

    /// The members of an archive with a small file, and then one with these records.
    fn read(records: &[(&str, &[u8])]) -> io::Result<Vec<String>> {
        let mut archive = Builder::new(Vec::new());
        let mut header = Header::new_gnu();
        header.set_size(1);
        archive.append_data(&mut header, "d/".repeat(60) + "a", b"a".as_slice())?;
        archive.append_pax_extensions(records.iter().copied())?;
        archive.append_data(&mut header, "b", b"b".as_slice())?;
        let mut all = Vec::new();
        each(
            archive.into_inner()?.as_slice(),
            std::convert::identity,
            |it| {
                let name = it.path.file_name().unwrap().to_str().unwrap();
                all.push(format!("{name} {:?} {}", it.owner(), it.records.len()));
                Ok(())
            },
        )?;
        Ok(all)
    }

    #[test]
    fn values_of_records_may_have_line_feeds() {
        let attribute = ("SCHILY.xattr.user.a", b"\n9 path=x\n\n".as_slice());
        let all = read(&[attribute, ("path", b"c\nd"), ("uid", b"3000000")]).unwrap();
        assert_eq!(all, ["a Some((0, 0)) 1", "c\nd Some((3000000, 0)) 3"]);
        assert_eq!(read(&[attribute]).unwrap()[1], "b Some((0, 0)) 1");
        assert!(read(&[attribute, ("size", b"600")]).is_err());
    }

    #[test]
    fn huge_headers_and_impossible_owners_are_refused() {
        assert!(read(&[("comment", &vec![b'a'; MAX_HEADERS])]).is_err());
        assert_eq!(read(&[("gid", b"4294967295")]).unwrap()[1], "b None 1");
    }
}
