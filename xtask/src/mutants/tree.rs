//! Copies of the tree for mutation tests: `target/mutants/tree`, `tree-1`. Each has its own target
//! directory, and unchanged files are not rewritten, so that builds are incremental.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::process::{command, output};
use crate::workspace::Workspace;

/// A copy of a workspace.
#[derive(Debug)]
pub(super) struct Tree {
    original: Workspace,
    copy: Workspace,
}

impl Tree {
    /// A workspace's copy of this number; [`Tree::restore`] creates it.
    pub(super) fn of(original: &Workspace, number: usize) -> Self {
        let name = match number {
            0 => "mutants/tree".to_owned(),
            number => format!("mutants/tree-{number}"),
        };
        let copy = Workspace::at(original.target().join(name));
        Self {
            original: original.clone(),
            copy,
        }
    }

    /// The workspace that is copied.
    pub(super) fn original(&self) -> &Workspace {
        &self.original
    }

    /// The copy, as a workspace.
    pub(super) fn workspace(&self) -> &Workspace {
        &self.copy
    }

    /// Makes the copy equal to the original, writing only differences.
    ///
    /// # Errors
    /// When a file cannot be read or written.
    pub(super) fn restore(&self) -> Result<()> {
        let root = self.copy.root();
        fs::create_dir_all(root).with_context(|| format!("create {}", root.display()))?;
        let wanted: BTreeSet<PathBuf> = self.original.sources()?.into_iter().collect();
        for there in self.copy.sources()? {
            if !wanted.contains(&there) {
                let path = root.join(&there);
                fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))?;
            }
        }
        for source in &wanted {
            self.copy_file(source)?;
        }
        Ok(())
    }

    /// Applies a patch, given by its path from the root.
    ///
    /// # Errors
    /// When it does not apply.
    pub(super) fn apply(&self, patch: &Path) -> Result<()> {
        output(git_apply(&self.copy).arg(self.original.root().join(patch)))?;
        Ok(())
    }

    fn copy_file(&self, source: &Path) -> Result<()> {
        let wanted = self.original.bytes(source)?;
        let path = self.copy.root().join(source);
        if fs::read(&path).is_ok_and(|there| there == wanted) {
            return Ok(());
        }
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory)
                .with_context(|| format!("create {}", directory.display()))?;
        }
        fs::write(&path, wanted).with_context(|| format!("write {}", path.display()))
    }
}

/// Checks whether a patch, given by its path from the root, applies to the sources; changes
/// nothing.
///
/// # Errors
/// When it does not apply.
pub(super) fn check(workspace: &Workspace, patch: &Path) -> Result<()> {
    output(git_apply(workspace).arg("--check").arg(patch))?;
    Ok(())
}

fn git_apply(workspace: &Workspace) -> Command {
    let root = workspace.root();
    // Hide the surrounding repository from git, which would otherwise silently skip files outside
    // of the present directory.
    let ceiling = root.parent().unwrap_or(root);
    let mut git = command("git");
    git.current_dir(root)
        .env("GIT_CEILING_DIRECTORIES", ceiling)
        .env_remove("GIT_DIR")
        .args(["apply", "--whitespace=nowarn"]);
    git
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workspace() -> (tempfile::TempDir, Workspace) {
        let directory = tempfile::tempdir().unwrap();
        fs::create_dir(directory.path().join("src")).unwrap();
        fs::write(directory.path().join("src/a.rs"), "one\n").unwrap();
        let workspace = Workspace::at(directory.path().to_path_buf());
        (directory, workspace)
    }

    const PATCH: &str = "Breaks: it\n--- a/src/a.rs\n+++ b/src/a.rs\n@@ -1 +1 @@\n-one\n+two\n";

    #[test]
    fn patches_are_applied_to_the_copy_and_reverted() {
        let (directory, workspace) = workspace();
        fs::write(directory.path().join("f.patch"), PATCH).unwrap();
        check(&workspace, Path::new("f.patch")).unwrap();
        let tree = Tree::of(&workspace, 0);
        tree.restore().unwrap();
        tree.apply(Path::new("f.patch")).unwrap();
        let copied = tree.workspace().root().join("src/a.rs");
        assert_eq!(fs::read_to_string(&copied).unwrap(), "two\n");
        assert_eq!(
            fs::read_to_string(directory.path().join("src/a.rs")).unwrap(),
            "one\n"
        );
        tree.restore().unwrap();
        assert_eq!(fs::read_to_string(&copied).unwrap(), "one\n");
    }

    #[test]
    fn outdated_patch_is_rejected() {
        let (directory, workspace) = workspace();
        fs::write(
            directory.path().join("f.patch"),
            PATCH.replace("-one", "-three"),
        )
        .unwrap();
        assert!(check(&workspace, Path::new("f.patch")).is_err());
        let tree = Tree::of(&workspace, 0);
        tree.restore().unwrap();
        assert!(tree.apply(Path::new("f.patch")).is_err());
    }

    #[test]
    fn restore_removes_additional_files() {
        let (_directory, workspace) = workspace();
        let tree = Tree::of(&workspace, 0);
        tree.restore().unwrap();
        let extra = tree.workspace().root().join("src/extra.rs");
        fs::write(&extra, "").unwrap();
        tree.restore().unwrap();
        assert!(!extra.exists());
    }
}
