//! The output file: readers see the old content or the new one, never a part.

use std::fs::{self, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use crate::failure::Failure;

/// Refuses outputs that a rename must not replace.
pub(super) fn check(output: &Path, template: &Path) -> Result<(), Failure> {
    let identity = |path| fs::metadata(path).ok().map(|it| (it.dev(), it.ino()));
    let why = match fs::metadata(output) {
        Ok(old) if !old.is_file() => "not a regular file",
        Ok(_) if identity(output) == identity(template) => {
            "the file is the template: name another file with --output"
        }
        Ok(_) | Err(_) => return Ok(()),
    };
    Err(failure(output, io::Error::other(why)))
}

/// Gives a file, or the target of a link, this content; returns whether that is a change.
pub(super) fn replace(output: &Path, text: &str) -> Result<bool, Failure> {
    if fs::read(output).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(false);
    }
    let written = write(output, text).map(|()| true);
    written.map_err(|source| failure(output, source))
}

fn write(output: &Path, text: &str) -> io::Result<()> {
    let target = fs::canonicalize(output).or_else(|_| std::path::absolute(output))?;
    let old = fs::metadata(&target).ok();
    // The umask applies to a new file. A replacement is private until it has the old owner.
    let mode = if old.is_some() { 0o600 } else { 0o666 };
    let mut new = tempfile::Builder::new()
        .prefix(".netctl-")
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(target.parent().unwrap_or(&target))?;
    new.write_all(text.as_bytes())?;
    if let Some(old) = old {
        fchown(new.as_file(), Some(old.uid()), Some(old.gid()))?;
        new.as_file().set_permissions(old.permissions())?;
    }
    new.as_file().sync_all()?;
    new.persist(&target)?;
    Ok(())
}

fn failure(output: &Path, source: io::Error) -> Failure {
    let file = output.to_owned();
    Failure::Write { file, source }
}
