//! A directory tree with every attribute that a copy of a volume must keep.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::Result;
use integration::command;
use rustix::fs::{XattrFlags, lgetxattr, setxattr};
use rustix::io::Errno;

const XATTRS: [&str; 2] = ["trusted.kind", "user.kind"];

/// Creates the tree; its link `outside` points to a file beside the volume's files.
pub(super) fn create(root: &Path) -> Result<()> {
    let script = r#"set -e; mkdir "$0"; cd "$0"
        mkdir -m 2750 private; echo before >private/page; chown -R 1234:5678 private
        echo program >setuid; chmod 4755 setuid; ln setuid hard-link
        truncate -s 64M sparse; echo end >>sparse
        ln -s ../../../../../web.tar outside; ln -s /missing dangling; chown -h 7:8 dangling
        mkfifo fifo; touch "$(printf 'odd \n\377')"
        find . -exec touch -h -d @1000000000 {} +"#;
    command::run("sh", &["-c", script, &root.to_string_lossy()])?;
    for name in XATTRS {
        match setxattr(root.join("setuid"), name, b"value", XattrFlags::empty()) {
            // tmpfs has the namespace `user` since Linux 6.6.
            Err(Errno::NOTSUP) if name.starts_with("user.") => {}
            result => result?,
        }
    }
    Ok(())
}

/// Changes the content of files, but neither their sizes nor their modification times.
pub(super) fn change_silently(root: &Path) -> Result<()> {
    let script = r#"set -e; cd "$0"; echo after. 1<>private/page; echo start 1<>sparse
        touch -d @1000000000 private/page sparse"#;
    command::run("sh", &["-c", script, &root.to_string_lossy()]).map(drop)
}

/// One line for each file below `root`, with its attributes and content.
pub(super) fn describe(root: &Path) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for entry in fs::read_dir(root)? {
        let entry = entry?;
        let (path, metadata) = (entry.path(), entry.metadata()?);
        let content = if metadata.is_dir() {
            describe(&path)?.join(", ")
        } else if metadata.is_symlink() {
            fs::read_link(&path)?.display().to_string()
        } else if metadata.len() > 1 << 20 {
            let has_holes = metadata.blocks() * 512 < metadata.len() / 2;
            let bytes = fs::read(&path)?;
            let ends = [&bytes[..8], &bytes[bytes.len() - 8..]];
            format!("{} bytes, holes: {has_holes}, {ends:?}", bytes.len())
        } else if metadata.is_file() {
            format!("{} links, {}", metadata.nlink(), fs::read_to_string(&path)?)
        } else {
            String::new()
        };
        let xattrs = XATTRS.map(|name| lgetxattr(&path, name, &mut [0; 16][..]).ok());
        lines.push(format!(
            "{} {:o} {}:{} {} {xattrs:?} ({content})",
            entry.file_name().display(),
            metadata.mode(),
            metadata.uid(),
            metadata.gid(),
            metadata.mtime(),
        ));
    }
    lines.sort();
    Ok(lines)
}
