//! Compose files on the client's disk.

use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;

use compose::{FileKind, Files, Metadata, Options, Project};
use rustix::fs::{Mode, OFlags};

use crate::args::stack::Source;
use crate::failure::Failure;

/// Reads a project. `services` are active whatever their profiles.
pub(super) fn load(source: &Source, services: &[String]) -> Result<Project, Failure> {
    Ok(compose::load(&options(source, services)?, &Disk)?)
}

/// The name of a stack whose files cannot be loaded.
pub(super) fn name(source: &Source) -> Option<String> {
    // Standard input has been read.
    let is_unknown = source.name.is_none() && source.file.iter().all(|it| it != Path::new("-"));
    if is_unknown {
        compose::project_name(&options(source, &[]).ok()?, &Disk)
    } else {
        source.name.clone()
    }
}

fn options(source: &Source, services: &[String]) -> Result<Options, Failure> {
    let directory = env::current_dir().map_err(|source| Failure::File {
        file: ".".into(),
        source,
    })?;
    let text = |(name, value): (OsString, OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    Ok(Options {
        name: source.name.clone(),
        files: source.file.clone(),
        project_directory: source
            .project_directory
            .as_ref()
            .map(|it| directory.join(it)),
        directory,
        env_files: source.env_file.clone(),
        profiles: source.profile.clone(),
        services: services.to_vec(),
        environment: env::vars_os().filter_map(text).collect(),
    })
}

/// The file system, with `-` for standard input.
pub(super) struct Disk;

impl Files for Disk {
    fn read(&self, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        if path == Path::new("-") {
            io::stdin().take(limit).read_to_end(&mut bytes)?;
            return Ok(bytes);
        }
        let kind = fs::metadata(path)?.file_type();
        if (kind.is_char_device() || kind.is_block_device()) && path != Path::new("/dev/null") {
            return Err(io::Error::other("the file is a device"));
        }
        // Pipes serve `--file <(command)`. A blocking open would wait for ever for one without a writer.
        let file = rustix::fs::open(
            path,
            OFlags::RDONLY | OFlags::NONBLOCK | OFlags::CLOEXEC,
            Mode::empty(),
        )?;
        rustix::fs::fcntl_setfl(&file, OFlags::empty())?;
        File::from(file).take(limit).read_to_end(&mut bytes)?;
        if kind.is_fifo() && bytes.is_empty() {
            return Err(io::Error::other("the file is a pipe without data"));
        }
        Ok(bytes)
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        let file = fs::metadata(path)?;
        let kind = match (file.is_file(), file.is_dir()) {
            (true, _) => FileKind::File,
            (_, true) => FileKind::Directory,
            _ => FileKind::Other,
        };
        Ok(Metadata {
            kind,
            mode: file.mode(),
        })
    }

    fn is_same(&self, one: &Path, other: &Path) -> bool {
        let [one, other] =
            [one, other].map(|it| fs::metadata(it).ok().map(|it| (it.dev(), it.ino())));
        one.is_some() && one == other
    }

    fn list(&self, path: &Path) -> io::Result<Vec<OsString>> {
        fs::read_dir(path)?.map(|it| Ok(it?.file_name())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_end() {
        let directory = tempfile::tempdir().unwrap();
        let (file, pipe) = (directory.path().join("file"), directory.path().join("pipe"));
        fs::write(&file, "0123456789").unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, Mode::RWXU).unwrap();
        assert_eq!(Disk.read(&file, 4).unwrap(), b"0123");
        assert_eq!(Disk.read(Path::new("/dev/null"), 4).unwrap(), b"");
        Disk.read(&pipe, 4).unwrap_err();
        Disk.read(Path::new("/dev/zero"), 4).unwrap_err();
    }
}
