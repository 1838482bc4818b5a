//! Removes the mount points of `RUN --mount` from the image, as BuildKit does.
//!
//! buildah before 1.41 also deletes the files that the image has had at a target, so netd hides the targets from it. The
//! wrapper of the OCI runtime notes the missing paths before a step, and removes them after it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use images::Tree;
use serde_json::Value;

/// In a step, a directory with a link `root` to `/`, which buildah cannot follow.
pub(super) const DETOUR_TARGET: &str = "/dev/.netd";
/// In the bundle, which is the runtime's working directory: the root, and the paths that it has lacked.
const MISSING: &str = "missing.json";

/// `config` is the OCI configuration of the step.
pub(super) fn note(config: &Value) -> io::Result<()> {
    let root = Path::new(config["root"]["path"].as_str().unwrap_or_default());
    let (tree, mut missing) = (Tree::open(root)?, BTreeSet::new());
    let mounts = config["mounts"].as_array().into_iter().flatten();
    let targets = mounts.filter_map(|it| {
        it["destination"]
            .as_str()?
            .strip_prefix(DETOUR_TARGET)?
            .strip_prefix("/root")
    });
    // Programs would take their container for one of Podman.
    for target in targets
        .chain(["/run/.containerenv"])
        .filter_map(|it| tree.resolve(Path::new(it)).ok())
    {
        missing.extend(
            target
                .ancestors()
                .take_while(|it| !below(root, it).exists())
                .map(Path::to_owned),
        );
    }
    // Every step has it, and may mean to keep it.
    missing.remove(Path::new("/run"));
    fs::write(MISSING, serde_json::to_vec(&(root, missing))?)
}

pub(super) fn remove() -> io::Result<()> {
    let (root, missing): (PathBuf, Vec<PathBuf>) = serde_json::from_slice(&fs::read(MISSING)?)?;
    let tree = Tree::open(&root)?;
    // The step may have put a link on the way.
    for path in missing
        .iter()
        .rev()
        .filter(|path| tree.resolve(path).is_ok_and(|it| it == **path))
    {
        let path = below(&root, path);
        match fs::symlink_metadata(&path) {
            Ok(it) if it.is_file() && it.len() == 0 => fs::remove_file(path)?,
            // One that has got files stays.
            Ok(_) | Err(_) => drop(fs::remove_dir(path)),
        }
    }
    Ok(())
}

fn below(root: &Path, path: &Path) -> PathBuf {
    root.iter().chain(path.iter().skip(1)).collect()
}
