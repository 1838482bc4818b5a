//! `RUN`, with its mounts and here-documents.

use std::collections::BTreeMap;

use images::Digest;

use super::syntax::Instruction;
use super::translate::{Writer, flag};
use super::words::Expander;
use super::{Fault, Source};
use crate::build::buildah::Version;
use crate::build::context::{DETOUR, GENERATED};
use crate::build::mount_points::DETOUR_TARGET;
use crate::build::network::Network;

/// The fields of `--mount`.
type Mount = BTreeMap<String, String>;

impl Writer<'_> {
    pub(super) fn run(&mut self, instruction: &Instruction, scope: &Expander) -> Result<(), Fault> {
        let (mut flags, mut mounts, mut read) = (String::new(), Vec::new(), String::new());
        for (name, value) in &instruction.flags {
            let value = scope.word(value)?;
            let form = format!("--{name}={value}");
            match (name.as_str(), value.as_str(), self.build.network) {
                ("mount", ..) => mounts.push(self.mount(&value, &mut read)?),
                ("network", "default", _)
                | ("network", "none", Network::None)
                | ("network", "host", Network::Host)
                | ("security", "sandbox", _) => {}
                ("network", "host", _) => return Err(Fault::HostNetwork),
                ("network", ..) => {
                    self.build.need(&form, Version(1, 31))?;
                    flags += &flag(name, &value);
                }
                ("security" | "device", ..) => return Err(Fault::NeedsBuildKit(form)),
                _ => return Err(Fault::Flag(name.clone())),
            }
        }
        flags += &self.mount_flags(mounts);
        if !read.is_empty() {
            // buildah's cache ignores the files of mounts, but not their names. This one leaves nothing in the image.
            flags += &format!(
                " --mount=type=tmpfs,target=/dev/.{}",
                &Digest::of(read.as_bytes()).hex()[..24]
            );
        }
        let command = self.command(instruction)?;
        self.out.has_run = true;
        self.line(&format!("RUN{flags} {command}"))
    }

    fn command(&self, instruction: &Instruction) -> Result<String, Fault> {
        let is_alone = instruction.rest.starts_with("<<")
            && !instruction
                .rest
                .trim_start_matches(['<', '-', ' '])
                .contains(' ');
        let script = match &instruction.documents[..] {
            [] => return Ok(instruction.rest.clone()),
            [only] if is_alone && only.text.starts_with("#!") => {
                let file = self.build.context.generate("script", &only.text, 0o755)?;
                return Ok(format!(
                    "--mount=type=bind,from={GENERATED},source={file},target=/dev/pipes/script /dev/pipes/script"
                ));
            }
            [only] if is_alone => only.text.clone(),
            _ => instruction.script(),
        };
        Ok(self.state.with_shell(&script))
    }

    /// A mount for buildah. Adds the state of its files to `read`.
    fn mount(&self, value: &str, read: &mut String) -> Result<Mount, Fault> {
        let mut mount = Mount::from_iter(value.split(',').map(field));
        let kind = mount
            .entry("type".to_owned())
            .or_insert_with(|| "bind".to_owned())
            .clone();
        if mount.contains_key("env") {
            return Err(Fault::NeedsBuildKit("a secret".to_owned()));
        }
        let source = mount
            .get("from")
            .map(|it| self.build.file.source(it, self.index));
        if let Some(target) = mount.get("target").map(|it| self.state.absolute(it)) {
            if kind == "cache" {
                // buildah takes the id for a path, so that one cache could be inside another.
                let id = Digest::of(mount.get("id").unwrap_or(&target).as_bytes());
                mount.insert("id".to_owned(), id.hex()[..24].to_owned());
            }
            let is_old = self.build.version < Version(1, 41);
            mount.insert(
                "target".to_owned(),
                if is_old {
                    format!("{DETOUR_TARGET}/root{target}")
                } else {
                    target
                },
            );
        }
        if kind == "cache" && source.as_ref().is_some_and(|it| self.is_shared(it)) {
            return Err(Fault::NeedsBuildKit(
                "a cache from a stage that other steps read".to_owned(),
            ));
        }
        if let Some(source) = &source {
            mount.insert("from".to_owned(), self.build.name(source)?);
        }
        if kind == "bind" {
            *read += &self.bind(&mut mount, source.as_ref())?;
        }
        Ok(mount)
    }

    fn is_shared(&self, source: &Source) -> bool {
        self.build.file.sources().filter(|it| *it == source).count() > 1
    }

    /// The flags for the mounts of one step.
    fn mount_flags(&self, mut mounts: Vec<Mount>) -> String {
        if self.build.version < Version(1, 29) {
            // It releases only the lock of the last cache.
            mounts.sort_by_key(|it| it.get("sharing").is_some_and(|it| it == "locked"));
            mounts
                .iter_mut()
                .rev()
                .skip(1)
                .for_each(|it| drop(it.remove("sharing")));
        }
        let mut flags = String::new();
        if mounts
            .iter()
            .filter_map(|it| it.get("target"))
            .any(|it| it.starts_with(DETOUR_TARGET))
        {
            flags = format!(
                " --mount=type=bind,from={GENERATED},source={DETOUR},target={DETOUR_TARGET}"
            );
        }
        for mount in mounts {
            let fields = mount.iter().map(|(key, value)| match key.as_str() {
                "type" => String::new(),
                "access" | "z" | "u" => format!(",{value}"),
                _ => format!(",{key}={value}"),
            });
            flags += &flag(
                "mount",
                &format!("type={}{}", mount["type"], String::from_iter(fields)),
            );
        }
        flags
    }

    /// Keeps the writes to a bind mount from later steps, and returns a text that changes with its files.
    fn bind(&self, mount: &mut Mount, source: Option<&Source>) -> Result<String, Fault> {
        let (context, is_writable) = (
            self.build.context,
            mount.get("access").is_some_and(|it| it == "rw"),
        );
        let Some(source) = source else {
            let path = &context.resolve(mount.get("source").map_or("/", String::as_str))?;
            mount.insert("source".to_owned(), path.clone());
            let digest = context.digest(path)?;
            if is_writable {
                let copy = context.duplicate(path)?;
                mount.extend([
                    ("from".to_owned(), GENERATED.to_owned()),
                    ("source".to_owned(), copy),
                ]);
            }
            return Ok(digest);
        };
        if is_writable && self.is_shared(source) {
            self.build.need(
                "writing to a mount of a stage that other steps read",
                Version(1, 39),
            )?;
        }
        let Source::Stage(_) = source else {
            // The text has the ID of an image.
            return Ok(String::new());
        };
        // All that the stage may have read. A download is different each time.
        let text = &self.out.text;
        let downloads = text
            .lines()
            .any(|it| it.starts_with("ADD ") && (it.contains("://") || it.contains("git@")));
        Ok(format!(
            "{text} {:?} {} {:?}",
            self.build.spec.arguments,
            context.digest("/")?,
            downloads.then(crate::host::random)
        ))
    }
}

/// A field of `--mount`, by one name for each meaning.
fn field(text: &str) -> (String, String) {
    let (key, value) = text.split_once('=').unwrap_or((text, "true"));
    let (key, is_set) = (key.to_lowercase(), !["false", "0"].contains(&value));
    let (key, value) = match (key.as_str(), is_set) {
        ("z" | "u", _) => (key.as_str(), text),
        ("src", _) => ("source", value),
        ("dst" | "destination", _) => ("target", value),
        ("rw" | "readwrite", true) | ("ro" | "readonly", false) => ("access", "rw"),
        ("rw" | "readwrite" | "ro" | "readonly", _) => ("access", "ro"),
        // Either way one build at a time uses the directory.
        ("sharing", _) if value == "private" => ("sharing", "locked"),
        (key, _) => (key, value),
    };
    (key.to_owned(), value.to_owned())
}
