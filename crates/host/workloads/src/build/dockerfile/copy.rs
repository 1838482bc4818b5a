//! `COPY` and `ADD`.

use serde_json::json;

use super::Fault;
use super::syntax::Instruction;
use super::translate::{Writer, flag};
use super::words::{Expander, literal};
use crate::build::buildah::Version;
use crate::build::context::{GENERATED, is_pattern};

/// The stage with a copy of the whole context.
const CONTEXT_STAGE: &str = "netd-context";

impl Writer<'_> {
    pub(super) fn copy(
        &mut self,
        instruction: &Instruction,
        scope: &Expander,
    ) -> Result<(), Fault> {
        let (keyword, mut flags) = (
            instruction.keyword.as_str(),
            self.copy_flags(instruction, scope)?,
        );
        let mut sources = scope.list(&instruction.rest.replace("<< ", "<<"))?;
        let mut target = sources
            .pop()
            .filter(|_| !sources.is_empty())
            .ok_or(Fault::Expected("sources and a destination"))?;
        sources.retain(|it| !it.starts_with("<<"));
        if target.ends_with("/.") || target.ends_with("/..") {
            target.push('/');
        }
        if keyword == "ADD" {
            sources = sources
                .into_iter()
                .flat_map(|source| {
                    self.build
                        .context
                        .expand(&source)
                        .unwrap_or_else(|| vec![source])
                })
                .collect();
        }
        let mut has_files = false;
        for source in &sources {
            let is_remote = keyword == "ADD" && is_url(source);
            if is_remote
                && (!source.starts_with("http")
                    || source.ends_with(".git")
                    || source.contains(".git#"))
            {
                self.build.need("a Git repository", Version(1, 38))?;
            }
            // buildah fails if no pattern matches.
            has_files |= is_remote
                || flags.iter().any(|it| it.0 == "from")
                || self.build.context.may_have(source)?;
        }
        let loses_set_id = sources
            .iter()
            .any(|source| self.loses_set_id(keyword, source, &flags));
        if keyword == "ADD"
            && (loses_set_id
                || sources
                    .iter()
                    .any(|source| self.needs_stage(source, &flags, &target)))
        {
            for source in sources {
                self.add_source(source, &flags, &target)?;
            }
        } else if has_files {
            sources.push(target.clone());
            if loses_set_id {
                self.copy_by_stage(flags.clone(), &sources)?;
            } else {
                self.transfer(keyword, &flags, &sources)?;
            }
        }
        flags.retain(|it| it.0 != "from");
        flags.push(("from", GENERATED.to_owned()));
        for document in &instruction.documents {
            let text = if document.is_quoted {
                document.text.clone()
            } else {
                scope.document(&document.text)?
            };
            let file = self.build.context.generate(&document.name, &text, 0o644)?;
            self.transfer("COPY", &flags, &[file, target.clone()])?;
        }
        Ok(())
    }

    /// Writes the step for one source of `ADD`.
    fn add_source(
        &mut self,
        source: String,
        flags: &[(&str, String)],
        target: &str,
    ) -> Result<(), Fault> {
        if self.needs_stage(&source, flags, target) {
            self.add_by_stage(source, flags.to_vec(), target)
        } else if self.loses_set_id("ADD", &source, flags) {
            self.copy_by_stage(flags.to_vec(), &[source, target.to_owned()])
        } else if is_url(&source) || self.build.context.may_have(&source)? {
            self.transfer("ADD", flags, &[source, target.to_owned()])
        } else {
            Ok(())
        }
    }

    /// buildah clears the setuid and setgid bits of the context's files. It keeps those in archives and stages.
    fn loses_set_id(&self, keyword: &str, source: &str, flags: &[(&str, String)]) -> bool {
        let context = self.build.context;
        let may_be_archive =
            || is_url(source) || is_pattern(source) || context.first_entry(source).is_some();
        !flags
            .iter()
            .any(|(name, _)| ["from", "chmod"].contains(name))
            && context.has_set_id(source)
            && (keyword == "COPY" || !may_be_archive())
    }

    /// Copies files of the context from a stage that has all of them, in front of all other stages.
    fn copy_by_stage(
        &mut self,
        mut flags: Vec<(&str, String)>,
        paths: &[String],
    ) -> Result<(), Fault> {
        if !std::mem::replace(&mut self.out.has_context_stage, true) {
            // Newer buildah applies the files of patterns at the root of a named context, but none below it.
            let copy = self.build.context.duplicate("/")?;
            let rest = std::mem::take(&mut self.out.text);
            self.line(&format!("FROM scratch AS {CONTEXT_STAGE}"))?;
            self.transfer(
                "COPY",
                &[("from", GENERATED.to_owned())],
                &[format!("{copy}/"), "/".to_owned()],
            )?;
            self.out.text += &rest;
        }
        // The files of a stage would keep their owners.
        if !flags.iter().any(|(name, _)| *name == "chown") {
            flags.push(("chown", "0:0".to_owned()));
        }
        flags.push(("from", CONTEXT_STAGE.to_owned()));
        self.transfer("COPY", &flags, paths)
    }

    /// buildah gives the destination the owner and mode of an archive's entry `.`, and applies no flags to the others.
    fn needs_stage(&self, source: &str, flags: &[(&str, String)], target: &str) -> bool {
        if target == "/" {
            return false;
        }
        let first = self.build.context.first_entry(source);
        first.is_some_and(|it| {
            it.trim_end_matches('/') == "." || flags.iter().any(|it| it.0 == "chown")
        })
    }

    /// Extracts an archive in a stage of its own, in front of all others, and copies its files.
    fn add_by_stage(
        &mut self,
        source: String,
        mut flags: Vec<(&str, String)>,
        target: &str,
    ) -> Result<(), Fault> {
        let rest = std::mem::take(&mut self.out.text);
        let stage = format!("netd-archive-{}", rest.len());

        self.line(&format!("FROM scratch AS {stage}"))?;
        self.transfer("ADD", &[], &[source, "/files/".to_owned()])?;
        self.out.text += &rest;
        flags.retain(|it| it.0 != "chmod");
        flags.push(("from", stage));
        self.transfer(
            "COPY",
            &flags,
            &[
                "/files/".to_owned(),
                format!("{}/", target.trim_end_matches('/')),
            ],
        )
    }

    fn copy_flags<'a>(
        &self,
        instruction: &'a Instruction,
        scope: &Expander,
    ) -> Result<Vec<(&'a str, String)>, Fault> {
        let mut flags = Vec::new();
        for (name, value) in &instruction.flags {
            let mut value = scope.word(value)?;
            let form = format!("--{name}={value}");
            match (instruction.keyword.as_str(), name.as_str()) {
                // It only lets BuildKit reuse a layer on another base.
                (_, "link") => continue,
                (_, "chown" | "chmod") if value.is_empty() => continue,
                (_, "chmod") if u16::from_str_radix(&value, 8).is_err() => {
                    return Err(Fault::NeedsBuildKit(form));
                }
                (_, "chown" | "chmod") => {}
                (_, "exclude") => self.build.need(&form, Version(1, 38))?,
                ("COPY", "from") => {
                    value = self
                        .build
                        .name(&self.build.file.source(&value, self.index))?
                }
                ("COPY", "parents") => self.build.need(&form, Version(1, 40))?,
                ("ADD", "checksum") => self.build.need(&form, Version(1, 33))?,
                ("ADD", "keep-git-dir" | "unpack") => return Err(Fault::NeedsBuildKit(form)),
                _ => return Err(Fault::Flag(name.clone())),
            }
            flags.push((name.as_str(), value));
        }
        Ok(flags)
    }

    /// Writes `COPY` or `ADD`; the last path is the destination.
    pub(super) fn transfer(
        &mut self,
        keyword: &str,
        flags: &[(&str, String)],
        paths: &[String],
    ) -> Result<(), Fault> {
        // The key has the owners and modes of the files, but not those of new directories.
        let own = flags.iter().filter(|it| ["chown", "chmod"].contains(&it.0));
        self.add_to_key(&String::from_iter(
            own.map(|(name, it)| format!("{name}:{it}")),
        ))?;
        let flags = String::from_iter(flags.iter().map(|(name, value)| flag(name, value)));
        let words = Vec::from_iter(paths.iter().map(|it| literal(it)));
        let is_plain = words == paths && !words.iter().any(|it| it.starts_with(['-', '[']));
        let words = if is_plain {
            words.join(" ")
        } else {
            json!(words).to_string()
        };
        self.line(&format!("{keyword}{flags} {words}"))
    }
}

fn is_url(source: &str) -> bool {
    source.contains("://") || source.starts_with("git@")
}
