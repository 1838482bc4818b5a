//! Finds the links to directories that `COPY` has replaced. BuildKit refuses that: with `/lib`, no program would start.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use serde_json::Value;

/// The first such link in the archive of an image, whose first `inherited` layers are those of its base.
pub(super) fn replaced(archive: &Path, inherited: usize) -> io::Result<Option<PathBuf>> {
    let (file, mut places) = (File::open(archive)?, BTreeMap::new());
    for entry in tar::Archive::new(&file).entries_with_seek()? {
        let entry = entry?;
        places.insert(
            entry.path()?.into_owned(),
            (entry.raw_file_position(), entry.size()),
        );
    }
    let open = |name: &Value| {
        let (start, size) = places
            .get(Path::new(name.as_str().unwrap_or_default()))
            .ok_or(io::ErrorKind::NotFound)?;
        (&file)
            .seek(SeekFrom::Start(*start))
            .map(|_| BufReader::new((&file).take(*size)))
    };
    let manifest: Value = serde_json::from_reader(open(&"manifest.json".into())?)?;
    let config: Value = serde_json::from_reader(open(&manifest[0]["Config"])?)?;
    let steps = config["history"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|it| it["empty_layer"] != true);
    let mut links = BTreeSet::new();
    for (index, step) in steps.enumerate() {
        let is_copy = step["created_by"]
            .as_str()
            .is_some_and(|it| it.contains("#(nop) COPY"));
        let found = apply(open(&manifest[0]["Layers"][index])?, &mut links)?;
        if found.is_some() && is_copy && index >= inherited {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Updates the links of the lower layers, and returns one that has become a directory.
fn apply(layer: impl Read, links: &mut BTreeSet<PathBuf>) -> io::Result<Option<PathBuf>> {
    let mut found = None;
    for entry in tar::Archive::new(layer).entries()? {
        let entry = entry?;
        let (path, kind) = (
            Path::new("/").join(entry.path()?),
            entry.header().entry_type(),
        );
        if let Some(name) = path
            .file_name()
            .and_then(|it| it.to_str()?.strip_prefix(".wh."))
        {
            let removed = path.with_file_name(if name == ".wh..opq" { "" } else { name });
            links.retain(|it| !it.starts_with(&removed));
        } else if kind.is_symlink() {
            links.insert(path);
        } else if links.remove(&path) && kind.is_dir() {
            found = Some(path);
        }
    }
    Ok(found)
}
