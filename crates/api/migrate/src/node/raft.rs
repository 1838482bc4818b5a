//! Reads secrets and registry logins from the Raft files of a swarm's manager, which goes on writing them.
//!
//! The files are etcd's snapshots and write-ahead log. Their payloads are swarmkit's protocol buffers (`api/raft.proto`,
//! `snapshot.proto`, `objects.proto`), each in a NaCl secret box. A secret never changes, so any record of it is right; callers ask
//! the API which ones exist.

use std::path::{Path, PathBuf};
use std::{fs, io, iter};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD};
use crypto_secretbox::XSalsa20Poly1305;
use crypto_secretbox::aead::{Aead as _, KeyInit as _};

use crate::step::Secrets;

// Paths of field numbers.
/// `snappb.Snapshot.data`, `raftpb.Snapshot.data`.
const SNAPSHOT_PAYLOAD: &[u64] = &[2, 1];
/// `Snapshot.store`, then `StoreSnapshot.secrets` and `.services`.
const SNAPSHOT_OBJECTS: [&[u64]; 2] = [&[3, 6], &[3, 2]];
/// `walpb.Record.data`, `raftpb.Entry.data`.
const ENTRY_PAYLOAD: &[u64] = &[3, 4];
/// `InternalRaftRequest.action`, then `StoreAction.secret` and `.service`.
const ENTRY_OBJECTS: [&[u64]; 2] = [&[2, 7], &[2, 3]];
const ID: &[u64] = &[1];
/// `Secret.spec.data`.
const SECRET_DATA: &[u64] = &[3, 2];
/// `Service.spec.task.container.pull_options.registry_auth`.
const SERVICE_LOGIN: &[u64] = &[3, 2, 1, 10, 64];

/// `unlock_key` is empty without autolock.
pub(super) fn read(swarm: &Path, unlock_key: &str) -> io::Result<Secrets> {
    let unlock_key =
        Vec::from_iter(STANDARD_NO_PAD.decode(unlock_key.trim_start_matches("SWMKEY-1-")));
    let pem = fs::read_to_string(swarm.join("certificates/swarm-node.key"))?;
    // During a rotation there is also `raft-dek-pending`.
    let headers = pem
        .lines()
        .filter_map(|it| it.strip_prefix("raft-dek")?.split_once(": "));
    let keys = Vec::from_iter(
        headers.filter_map(|(_, it)| decrypt(&STANDARD.decode(it).ok()?, &unlock_key)),
    );
    let mut secrets = Secrets::default();
    let mut scan = |message: &[u8], payload, objects| {
        if let Some(plain) = select(message, payload)
            .pop()
            .and_then(|it| decrypt(it, &keys))
        {
            collect(&plain, objects, &mut secrets);
        }
    };
    if let Some(newest) = sorted(&swarm.join("raft/snap-v3-encrypted"), "snap")?.pop() {
        scan(&fs::read(newest)?, SNAPSHOT_PAYLOAD, SNAPSHOT_OBJECTS);
    }
    for file in sorted(&swarm.join("raft/wal-v3-encrypted"), "wal")? {
        frames(&fs::read(file)?).for_each(|it| scan(it, ENTRY_PAYLOAD, ENTRY_OBJECTS));
    }
    Ok(secrets)
}

fn sorted(directory: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut files = fs::read_dir(directory)?
        .map(|it| Ok(it?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    files.retain(|it| it.extension().is_some_and(|it| it == extension));
    files.sort();
    Ok(files)
}

fn collect(message: &[u8], [secrets, services]: [&[u64]; 2], all: &mut Secrets) {
    let text = |object, path| {
        select(object, path)
            .pop()
            .map(|it| String::from_utf8_lossy(it).into_owned())
    };
    for secret in select(message, secrets) {
        all.data.extend(
            text(secret, ID).zip(
                select(secret, SECRET_DATA)
                    .pop()
                    .map(|it| STANDARD.encode(it)),
            ),
        );
    }
    for service in select(message, services) {
        all.logins
            .extend(text(service, ID).zip(text(service, SERVICE_LOGIN)));
    }
}

/// Opens a `MaybeEncryptedRecord`. One without a nonce is plain, or has FIPS' cipher and so gives no objects.
fn decrypt(record: &[u8], keys: &[Vec<u8>]) -> Option<Vec<u8>> {
    let data = select(record, &[2]).pop()?;
    let Some(nonce) = select(record, &[3]).pop() else {
        return Some(data.to_vec());
    };
    let nonce = <[u8; 24]>::try_from(nonce).ok()?.into();
    keys.iter().find_map(|key| {
        XSalsa20Poly1305::new_from_slice(key)
            .ok()?
            .decrypt(&nonce, data)
            .ok()
    })
}

/// The records of a log. Each follows seven bytes of length and one with the length of its padding; zeros follow the last.
fn frames(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    iter::from_fn(move || {
        let head = *rest.split_off(..8)?.first_chunk()?;
        let length = usize::try_from(u64::from_le_bytes(head) << 8 >> 8)
            .ok()
            .filter(|it| *it > 0)?;
        rest.split_off(..length + usize::from(head[7] & 7))?
            .get(..length)
    })
}

/// The values at a path of length-delimited fields, up to the first fault in each message.
fn select<'a>(mut message: &'a [u8], path: &[u64]) -> Vec<&'a [u8]> {
    let Some((wanted, deeper)) = path.split_first() else {
        return vec![message];
    };
    let fields = iter::from_fn(|| {
        let tag = varint(&mut message)?;
        let length = match tag & 7 {
            0 => varint(&mut message).map(|_| 0)?,
            1 => 8,
            2 => usize::try_from(varint(&mut message)?).ok()?,
            5 => 4,
            _ => return None,
        };
        Some((tag, message.split_off(..length)?))
    });
    fields
        .filter(|(tag, _)| *tag == wanted << 3 | 2)
        .flat_map(|(_, it)| select(it, deeper))
        .collect()
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let last = bytes.iter().take(10).position(|it| it & 0x80 == 0)?;
    Some(
        bytes
            .split_off(..=last)?
            .iter()
            .rfold(0, |number, it| number << 7 | u64::from(it & 0x7f)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_ends_anywhere_gives_only_whole_values() {
        let log = b"\x09\0\0\0\0\0\0\x87\x08\x02\x1a\x05\x22\x03abc\0\0\0\0\0\0\0".repeat(2);
        for length in 0..=log.len() {
            let values =
                Vec::from_iter(frames(&log[..length]).flat_map(|it| select(it, ENTRY_PAYLOAD)));
            assert_eq!(values, vec![b"abc"; length / 24]);
        }
        assert!(select(b"\x1a\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", &[3]).is_empty());
    }
}
