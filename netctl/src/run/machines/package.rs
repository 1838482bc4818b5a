//! Debian packages of netd, as their names describe them. The machine checks their contents.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::failure::Failure;

pub(super) struct Package {
    pub(super) file: PathBuf,
    pub(super) version: String,
    pub(super) architecture: String,
}

impl Package {
    /// Refuses files of different versions.
    pub(super) fn open_all(files: &[PathBuf]) -> Result<Vec<Self>, Failure> {
        let mut all = Vec::<Self>::new();
        for file in files {
            File::open(file).map_err(|source| Failure::File {
                file: file.clone(),
                source,
            })?;
            let new = Self::named(file).ok_or_else(|| {
                Failure::Over(format!(
                    "{} is not named netd_VERSION_ARCH.deb",
                    file.display()
                ))
            })?;
            if let Some(other) = all
                .iter()
                .find(|it| it.version != new.version || it.architecture == new.architecture)
            {
                return Err(Failure::Over(format!(
                    "choose between {} and {}: the packages must have one version, and differ in their architecture",
                    other.file.display(),
                    file.display()
                )));
            }
            all.push(new);
        }
        Ok(all)
    }

    /// The files of a release in the working directory.
    pub(super) fn find(release: &str) -> Vec<PathBuf> {
        let files = fs::read_dir(".")
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path());
        files
            .filter(|it| Self::named(it).is_some_and(|it| it.release() == release))
            .collect()
    }

    /// The version that its netd reports: without Debian's revision.
    pub(super) fn release(&self) -> &str {
        self.version
            .rsplit_once('-')
            .map_or(&self.version, |it| it.0)
    }

    fn named(file: &Path) -> Option<Self> {
        let (version, architecture) = file
            .file_name()?
            .to_str()?
            .strip_prefix("netd_")?
            .strip_suffix(".deb")?
            .split_once('_')?;
        Some(Self {
            file: file.to_owned(),
            version: version.to_owned(),
            architecture: architecture.to_owned(),
        })
    }
}

/// The leading numbers of a version, for comparisons.
pub(super) fn numbers(version: &str) -> Vec<u32> {
    version
        .split(|it: char| !it.is_ascii_digit())
        .map_while(|it| it.parse().ok())
        .collect()
}
