//! `RUN`, with its mounts and here-documents.

use std::collections::BTreeMap;

use images::Digest;
use serde_json::json;

use super::syntax::Instruction;
use super::translate::{Writer, flag};
use super::words::Expander;
use super::{Fault, Source};
use crate::build::buildah::Version;
use crate::build::context::GENERATED;

/// The fields of `--mount`.
type Mount = BTreeMap<String, String>;

impl Writer<'_> {
    pub(super) fn run(&mut self, instruction: &Instruction, scope: &Expander) -> Result<(), Fault> {
        let (mut flags, mut read) = (String::new(), String::new());
        for (name, value) in &instruction.flags {
            let value = scope.word(value)?;
            let form = format!("--{name}={value}");
            match (name.as_str(), value.as_str(), self.build.spec.is_offline) {
                ("mount", ..) => flags += &flag("mount", &self.mount(&value, &mut read)?),
                ("network", "default", _)
                | ("network", "none", true)
                | ("network", "host", false)
                | ("security", "sandbox", _) => {}
                ("network", ..) => {
                    self.build.need(&form, Version(1, 31))?;
                    flags += &flag(name, &value);
                }
                ("security" | "device", ..) => return Err(Fault::NeedsBuildKit(form)),
                _ => return Err(Fault::Flag(name.clone())),
            }
        }
        if !read.is_empty() {
            // buildah's cache ignores the files of mounts, but not their names. This one leaves nothing in the image.
            flags += &format!(
                " --mount=type=tmpfs,target=/dev/.{}",
                &Digest::of(read.as_bytes()).hex()[..24]
            );
        }
        let command = self.command(instruction)?;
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
        let mut words = self.state.shell.clone();
        if words.is_empty() {
            words = vec!["/bin/sh".to_owned(), "-c".to_owned()];
        }
        words.push(script);
        Ok(json!(words).to_string())
    }

    /// The value of `--mount` for buildah. Adds the state of its files to `read`.
    fn mount(&self, value: &str, read: &mut String) -> Result<String, Fault> {
        let mut mount = Mount::from_iter(value.split(',').map(field));
        let kind = mount.remove("type").unwrap_or_else(|| "bind".to_owned());
        if let Some(target) = mount.get_mut("target") {
            *target = self.state.absolute(target);
        }
        let source = mount
            .get("from")
            .map(|it| self.build.file.source(it, self.index));
        if let Some(source) = &source {
            mount.insert("from".to_owned(), self.build.name(source)?);
        }
        if kind == "bind" {
            *read += &self.bind(&mut mount, source.as_ref())?;
        }
        let fields = mount.iter().map(|(key, value)| match key.as_str() {
            "access" => format!(",{value}"),
            _ => format!(",{key}={value}"),
        });
        Ok(format!("type={kind}{}", String::from_iter(fields)))
    }

    /// Keeps the writes to a bind mount from later steps, and returns a text that changes with its files.
    fn bind(&self, mount: &mut Mount, source: Option<&Source>) -> Result<String, Fault> {
        let (context, is_writable) = (
            self.build.context,
            mount.get("access").is_some_and(|it| it == "rw"),
        );
        let Some(source) = source else {
            let path = mount.get("source").map_or("/", String::as_str);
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
        if is_writable && self.build.file.sources().filter(|it| *it == source).count() > 1 {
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
