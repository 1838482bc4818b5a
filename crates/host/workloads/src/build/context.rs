//! The files that a build reads: those of the client, and those that netd generates for its Dockerfile.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead as _, ErrorKind, Read as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use api::ignore::Rules;
use images::{Digest, Tree};
use walkdir::WalkDir;

use super::{BuildError, CONTEXT, DOCKERFILE};

/// The directory of the generated files, and its name as a context of buildah.
pub(super) const GENERATED: &str = "netd-files";
/// An empty directory among them.
pub(super) const EMPTY: &str = "empty";
/// A directory among them with `root`, a link to `/`.
pub(super) const DETOUR: &str = "detour";
/// An empty file of patterns, without which buildah would apply those in the context.
pub(super) const IGNORED: &str = "ignored";
/// Maximum length of a Dockerfile or a list of patterns in bytes.
const MAX_TEXT: u64 = 16 << 20;
/// The setuid and setgid bits of a mode.
const SET_ID: u32 = 0o6000;

#[derive(Debug)]
pub(super) struct Context {
    work: PathBuf,
    tree: Tree,
}

impl Context {
    /// Opens the extracted context in the directory of a build.
    pub(super) fn open(work: &Path) -> io::Result<Self> {
        fs::create_dir_all(work.join(GENERATED).join(EMPTY))?;
        let detour = work.join(GENERATED).join(DETOUR);
        fs::create_dir(&detour)?;
        symlink("/", detour.join("root"))?;
        // An archive has no entry for it, and steps of any user mount it.
        fs::set_permissions(work.join(CONTEXT), Permissions::from_mode(0o755))?;
        Ok(Self {
            work: work.to_owned(),
            tree: Tree::open(&work.join(CONTEXT))?,
        })
    }

    /// Reads the Dockerfile, and removes the files that were only sent for the builder.
    pub(super) fn take_dockerfile(&self, path: Option<&str>) -> Result<String, BuildError> {
        let mut path = path.unwrap_or(DOCKERFILE);
        if path == DOCKERFILE && self.text(path).is_err() && self.text("dockerfile").is_ok() {
            path = "dockerfile";
        }
        let text = self
            .text(path)
            .map_err(|it| BuildError::NoDockerfile(path.to_owned(), it))?;
        self.hide(path).map_err(BuildError::Context)?;
        Ok(text)
    }

    /// The client has applied `.dockerignore`, but for that file and the Dockerfile. Docker's knows no other file of patterns.
    fn hide(&self, dockerfile: &str) -> io::Result<()> {
        let read = |name: &str| match self.text(name) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            text => Rules::parse(&text?).map(Some),
        };
        fs::write(self.work.join(IGNORED), "")?;
        if let Some(rules) = read(&format!("{dockerfile}.dockerignore"))? {
            let root = self.work.join(CONTEXT);
            for entry in WalkDir::new(&root).min_depth(1).contents_first(true) {
                let entry = entry?;
                let path = entry.path();
                match (
                    rules.excludes(&path.strip_prefix(&root).unwrap_or(path).to_string_lossy()),
                    entry.file_type().is_dir(),
                ) {
                    (false, _) => {}
                    // It stays if an exception has kept a file.
                    (true, true) => drop(fs::remove_dir(path)),
                    (true, false) => fs::remove_file(path)?,
                }
            }
            return Ok(());
        }
        let rules = read(".dockerignore")?.unwrap_or_default();
        for path in [".dockerignore", dockerfile.trim_start_matches("./")]
            .into_iter()
            .filter(|it| rules.excludes(it))
        {
            let (directory, name) = path.rsplit_once('/').unwrap_or(("/", path));
            fs::remove_file(self.locate(directory)?.join(name))?;
        }
        Ok(())
    }

    fn text(&self, path: &str) -> io::Result<String> {
        let (mut file, mut text) = (self.tree.read(Path::new(path))?, Vec::new());
        if file.metadata()?.len() > MAX_TEXT {
            return Err(ErrorKind::FileTooLarge.into());
        }
        file.read_to_end(&mut text)?;
        Ok(String::from_utf8_lossy(&text).into_owned())
    }

    /// The host's path of a file, with links resolved inside the context.
    fn locate(&self, path: &str) -> io::Result<PathBuf> {
        let mut located = self.work.join(CONTEXT);
        located.extend(self.tree.resolve(Path::new(path))?.iter().skip(1));
        Ok(located)
    }

    /// A path without links, which buildah would follow on the host.
    pub(super) fn resolve(&self, path: &str) -> io::Result<String> {
        Ok(self.tree.resolve(Path::new(path))?.display().to_string())
    }

    /// The name of the first entry, if the file is an archive.
    pub(super) fn first_entry(&self, path: &str) -> Option<String> {
        let file = self.locate(path).ok().filter(|it| it.is_file())?;
        let mut tar = Command::new("tar")
            .arg("-tf")
            .arg(file)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .ok()?;
        let first = tar
            .stdout
            .take()
            .and_then(|it| io::BufReader::new(it).lines().next());
        // It ends with its output.
        tar.wait().ok()?;
        first?.ok()
    }

    /// Whether a source may have a file with the setuid or setgid bit. For a pattern, the whole context counts.
    pub(super) fn has_set_id(&self, source: &str) -> bool {
        let path = if is_pattern(source) { "/" } else { source };
        self.locate(path).is_ok_and(|root| {
            let mut files = WalkDir::new(root).into_iter().flatten();
            files.any(|file| {
                file.metadata()
                    .is_ok_and(|about| about.mode() & SET_ID != 0)
            })
        })
    }

    /// The files in one directory that a pattern of `ADD` matches, if all are archives or one has a setuid or setgid bit.
    pub(super) fn expand(&self, source: &str) -> Option<Vec<String>> {
        let (directory, pattern) = source.rsplit_once('/').unwrap_or((".", source));
        let rules = Rules::parse(&format!("/{pattern}"))
            .ok()
            .filter(|_| pattern.contains(['*', '?']))?;
        let files = WalkDir::new(self.locate(directory).ok()?)
            .min_depth(1)
            .max_depth(1)
            .sort_by_file_name();
        let names = files
            .into_iter()
            .flatten()
            .map(|it| it.file_name().to_string_lossy().into_owned());
        let paths = Vec::from_iter(
            names
                .filter(|it| rules.excludes(it))
                .map(|it| format!("{directory}/{it}")),
        );
        let is_special = paths.iter().all(|path| self.first_entry(path).is_some())
            || paths.iter().any(|path| self.has_set_id(path));
        (!paths.is_empty() && is_special).then_some(paths)
    }

    /// False for a pattern that matches no file.
    pub(super) fn may_have(&self, source: &str) -> io::Result<bool> {
        let Some(wildcard) = source.find(['*', '?', '[']) else {
            return Ok(true);
        };
        let (directory, pattern) = source.split_at(source[..wildcard].rfind('/').unwrap_or(0));
        let (root, rules) = (
            self.locate(directory)?,
            Rules::parse(&format!("/{pattern}"))?,
        );
        let (depth, mut may_have) = (pattern.trim_matches('/').split('/').count(), false);
        for file in WalkDir::new(&root)
            .min_depth(1)
            .max_depth(depth)
            .into_iter()
            .flatten()
        {
            let name = file
                .path()
                .strip_prefix(&root)
                .unwrap_or(file.path())
                .to_string_lossy();
            let is_match = rules.excludes(&name);
            if is_match && name.contains('[') {
                return Err(io::Error::other(format!(
                    "buildah would take {name} for a pattern: copy its directory instead of {source}"
                )));
            }
            // buildah looks behind a link.
            may_have |= is_match || (depth > 1 && file.path_is_symlink());
        }
        Ok(may_have)
    }

    /// A digest of the names, modes, owners and contents of the files at a path.
    pub(super) fn digest(&self, path: &str) -> io::Result<String> {
        let (root, mut digest) = (self.locate(path)?, Digest::of(b""));
        if !root.exists() {
            return Err(io::Error::other(format!("the context has no {path}")));
        }
        let mut add =
            |bytes: &[u8]| digest = Digest::of(&[digest.hex().as_bytes(), bytes].concat());
        for entry in WalkDir::new(&root).sort_by_file_name() {
            let entry = entry?;
            let (path, about) = (entry.path(), entry.metadata()?);
            let length = about.is_file().then_some(about.len());
            let facts = (
                path.strip_prefix(&root).ok(),
                about.mode(),
                about.uid(),
                about.gid(),
                length,
                fs::read_link(path).ok(),
            );
            add(format!("{facts:?}").as_bytes());
            if about.is_file() {
                let (file, mut part) = (File::open(path)?, Vec::new());
                while (&file).take(1 << 20).read_to_end(&mut part)? > 0 {
                    add(&part);
                    part.clear();
                }
            }
        }
        Ok(digest.hex().to_owned())
    }

    /// Writes a file, and returns its path in [`GENERATED`], which changes with its content.
    pub(super) fn generate(&self, name: &str, text: &str, mode: u32) -> io::Result<String> {
        let directory = format!("{}-{mode:o}", &Digest::of(text.as_bytes()).hex()[..24]);
        let path = format!("{directory}/{}", name.replace('/', "_"));
        let root = self.work.join(GENERATED);
        fs::create_dir_all(root.join(directory))?;
        fs::write(root.join(&path), text)?;
        fs::set_permissions(root.join(&path), Permissions::from_mode(mode))?;
        Ok(path)
    }

    /// Copies files of the client, and returns their path in [`GENERATED`].
    pub(super) fn duplicate(&self, path: &str) -> io::Result<String> {
        let root = self.work.join(GENERATED);
        let name = format!("copy-{}", fs::read_dir(&root)?.count());
        let copied = Command::new("cp")
            .args(["--archive", "--reflink=auto"])
            .args([self.locate(path)?, root.join(&name)])
            .output()?;
        if !copied.status.success() {
            return Err(io::Error::other(
                String::from_utf8_lossy(&copied.stderr).into_owned(),
            ));
        }
        Ok(name)
    }
}

/// Whether a source of `COPY` or `ADD` has wildcards.
pub(super) fn is_pattern(source: &str) -> bool {
    source.contains(['*', '?', '['])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dockers_files_of_patterns_hide_files() {
        for (dockerfile, patterns, is_hidden) in [
            ("Dockerfile", "Dockerfile.dockerignore", true),
            ("Dockerfile", ".containerignore", false),
            ("Dockerfile", "Dockerfile.containerignore", false),
            (".netd.Dockerfile", ".netd.Dockerfile.dockerignore", true),
            (".netd.Dockerfile", ".containerignore", false),
        ] {
            let work = tempfile::tempdir().unwrap();
            let root = work.path().join(CONTEXT);
            fs::create_dir(&root).unwrap();
            for name in [dockerfile, patterns, "listed"] {
                fs::write(root.join(name), "listed").unwrap();
            }
            let context = Context::open(work.path()).unwrap();
            context.take_dockerfile(Some(dockerfile)).unwrap();
            let is_kept = root.join("listed").exists();
            assert_eq!(is_kept, !is_hidden, "{dockerfile} with {patterns}");
        }
    }
}
