//! Finds pinned maps of incompatible layouts.
//!
//! Programs cannot read maps of another layout, and the maps hold the established flows: a data
//! plane of another layout is replaced only on request, and completely.

use std::fs;
use std::io;
use std::path::Path;

use super::pins::PinError;

/// Names of other layouts' directories that contain pins.
pub(crate) fn others(own: &Path) -> Result<Vec<String>, PinError> {
    let Some(parent) = own.parent() else {
        return Ok(Vec::new());
    };
    let error = |source| PinError::new("list", parent, source);
    let entries = match fs::read_dir(parent) {
        Ok(entries) => entries,
        Err(missing) if missing.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(error(source)),
    };
    let mut others = Vec::new();
    for entry in entries {
        let entry = entry.map_err(error)?;
        if entry.path() != own && holds_pins(&entry.path()) {
            others.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    others.sort();
    Ok(others)
}

/// Empty directories remain from an interrupted start.
fn holds_pins(directory: &Path) -> bool {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    entries.into_iter().any(|entry| {
        let path = entry.path();
        !path.is_dir() || holds_pins(&path)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_without_pins_are_no_layout() {
        let root = tempfile::tempdir().unwrap();
        let own = root.path().join("v3");
        assert_eq!(others(&own.join("v3")).unwrap(), Vec::<String>::new());
        for layout in ["v1", "v2", "v3"] {
            fs::create_dir_all(root.path().join(layout).join("maps")).unwrap();
        }
        for layout in ["v2", "v3"] {
            fs::write(root.path().join(layout).join("maps/FLOWS"), "").unwrap();
        }
        assert_eq!(others(&own).unwrap(), ["v2"]);
    }
}
