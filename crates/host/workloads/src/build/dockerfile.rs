//! Translates a Dockerfile into one from which buildah makes Docker's image.
//!
//! | | |
//! |---|---|
//! | `syntax` | lines into instructions |
//! | here | stages, and the images that the target needs |
//! | `translate` | instructions with their variables replaced (`words`): buildah's cache compares their text |
//! | `run`, `copy` | the instructions that read files |

mod copy;
mod run;
mod syntax;
mod translate;
mod words;

use std::collections::BTreeSet;
use std::io;

use api::BuildSpec;
use images::Platform;

use self::syntax::Instruction;
use self::words::{Expander, Variables, split};
use super::buildah::Version;
use super::{BuildError, check_platform, invalid};

pub(super) use translate::{Base, Translation, Translator};

/// An instruction cannot be built. No step has run.
#[derive(Debug, thiserror::Error)]
#[error("Dockerfile line {line}: {keyword}: {fault}")]
pub struct BadDockerfile {
    line: usize,
    keyword: String,
    fault: Fault,
}

#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("unknown instruction")]
    Instruction,
    #[error("unknown flag --{0}")]
    Flag(String),
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("{0} is not set: {1}")]
    Unset(String, String),
    #[error("too long, or nested too deeply: put the text into a file")]
    TooLong,
    #[error("{0} needs buildah {1} or later: install that, or use `docker buildx build --load`")]
    Needs(String, Version),
    #[error("{0} needs BuildKit: use `docker buildx build --load`")]
    NeedsBuildKit(String),
    #[error(
        "--network=host is refused, since the build has not asked for the host's network: use `docker build --network host`"
    )]
    HostNetwork,
    #[error("{0}")]
    Context(#[from] io::Error),
}

#[derive(Debug)]
pub(super) struct Dockerfile {
    escape: char,
    /// The arguments before the first stage.
    global: Variables,
    /// The last one is the target.
    stages: Vec<Stage>,
}

#[derive(Debug)]
struct Stage {
    from: Instruction,
    /// In lower case.
    name: Option<String>,
    /// The value of `FROM --platform`.
    platform: Option<String>,
    base: Source,
    instructions: Vec<Instruction>,
    /// Those of `COPY --from` and `RUN --mount=from=`.
    reads: Vec<Source>,
    is_needed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Source {
    Scratch,
    Stage(usize),
    Image(String),
}

impl Dockerfile {
    pub(super) fn parse(text: &str, spec: &BuildSpec) -> Result<Self, BuildError> {
        let text = text.trim_start_matches('\u{feff}');
        let mut file = Self {
            escape: syntax::escape(text),
            global: platform_variables(),
            stages: Vec::new(),
        };
        let mut scope = file.global_scope();
        for instruction in syntax::instructions(text)? {
            file.add(&instruction, &mut scope, spec)
                .map_err(|it| instruction.refuse(it))?;
        }
        file.check_order()?;
        let target = match &spec.target {
            Some(name) => file
                .stage(name)
                .ok_or_else(|| invalid("target stage", name))?,
            None => file
                .stages
                .len()
                .checked_sub(1)
                .ok_or_else(|| invalid("Dockerfile", "no FROM"))?,
        };
        file.stages.truncate(target + 1);
        let mut needed = vec![Source::Stage(target)];
        // A stage reads earlier ones only.
        for (index, stage) in file.stages.iter_mut().enumerate().rev() {
            stage.is_needed = needed.contains(&Source::Stage(index));
            if stage.is_needed {
                stage.platform.as_deref().map_or(Ok(()), check_platform)?;
                needed.extend(stage.reads.iter().chain([&stage.base]).cloned());
            }
        }
        Ok(file)
    }

    /// A later stage's name would be taken for that of an image.
    fn check_order(&self) -> Result<(), BadDockerfile> {
        for (index, stage) in self.stages.iter().enumerate() {
            if stage
                .reads
                .iter()
                .any(|it| matches!(it, Source::Image(name) if self.stage(name) > Some(index)))
            {
                return Err(stage
                    .from
                    .refuse(Fault::Expected("the stages that this one reads before it")));
            }
        }
        Ok(())
    }

    /// The images that the target needs.
    pub(super) fn images(&self) -> BTreeSet<&str> {
        let names = self.sources().filter_map(|source| match source {
            Source::Image(name) => Some(name.as_str()),
            Source::Scratch | Source::Stage(_) => None,
        });
        names.collect()
    }

    fn sources(&self) -> impl Iterator<Item = &Source> {
        self.stages
            .iter()
            .filter(|it| it.is_needed)
            .flat_map(|it| it.reads.iter().chain([&it.base]))
    }

    fn global_scope(&self) -> Expander {
        Expander {
            variables: self.global.clone(),
            escape: self.escape,
        }
    }

    /// `scope` has the arguments that the names of images may use.
    fn add(
        &mut self,
        instruction: &Instruction,
        scope: &mut Expander,
        spec: &BuildSpec,
    ) -> Result<(), Fault> {
        if instruction.keyword == "FROM" {
            *scope = self.global_scope();
            return self.start_stage(instruction, scope);
        }
        if instruction.keyword == "ARG" {
            let declared = self.declare(&instruction.rest, scope, spec);
            if self.stages.is_empty() {
                self.global.extend(declared?);
                return Ok(());
            }
        }
        let own = self
            .stages
            .len()
            .checked_sub(1)
            .ok_or(Fault::Expected("FROM before it"))?;
        let mut instruction = instruction.clone();
        for (flag, value) in &mut instruction.flags {
            let key = match flag.as_str() {
                "from" => "",
                "mount" => "from=",
                _ => continue,
            };
            let mut fields = Vec::from_iter(value.split(',').map(str::to_owned));
            for field in fields.iter_mut().filter(|it| it.starts_with(key)) {
                let name = scope.word(&field[key.len()..])?;
                let source = self.source(&name, own);
                self.stages[own].reads.push(source);
                *field = [key, &name].concat();
            }
            *value = fields.join(",");
        }
        self.stages[own].instructions.push(instruction);
        Ok(())
    }

    /// Applies `ARG` to a scope, and returns the arguments that have a value.
    fn declare(
        &self,
        rest: &str,
        scope: &mut Expander,
        spec: &BuildSpec,
    ) -> Result<Variables, Fault> {
        let mut declared = Variables::new();
        for word in split(rest, self.escape) {
            let (name, default) = word
                .split_once('=')
                .map_or((word, None), |it| (it.0, Some(it.1)));
            let value = match (spec.arguments.get(name), default) {
                (None, Some(default)) => Some(scope.word(default)?),
                (given, _) => given.or_else(|| self.global.get(name)).cloned(),
            };
            let pair = value.map(|it| (name.to_owned(), it));
            scope.variables.extend(pair.clone());
            declared.extend(pair);
        }
        Ok(declared)
    }

    fn start_stage(&mut self, from: &Instruction, scope: &Expander) -> Result<(), Fault> {
        let platform = match &from.flags[..] {
            [] => None,
            [(flag, value)] if flag == "platform" => Some(scope.word(value)?),
            [.., (flag, _)] => return Err(Fault::Flag(flag.clone())),
        };
        let (base, name) = match Vec::from_iter(from.rest.split_whitespace())[..] {
            [base] => (base, None),
            [base, word, name] if word.eq_ignore_ascii_case("as") => (base, Some(name)),
            _ => return Err(Fault::Expected("IMAGE or IMAGE AS NAME")),
        };
        if name.is_some_and(|it| self.stage(it).is_some()) {
            return Err(Fault::Expected("a name that no other stage has"));
        }
        self.stages.push(Stage {
            from: from.clone(),
            name: name.map(str::to_lowercase),
            platform: platform.filter(|it| !it.is_empty()),
            base: self.source(&scope.word(base)?, self.stages.len()),
            instructions: Vec::new(),
            reads: Vec::new(),
            is_needed: false,
        });
        Ok(())
    }

    fn stage(&self, name: &str) -> Option<usize> {
        let name = Some(name.to_lowercase());
        self.stages.iter().position(|it| it.name == name)
    }

    /// The meaning of a name in the stage with the index `own`.
    fn source(&self, name: &str, own: usize) -> Source {
        match self
            .stage(name)
            .or_else(|| name.parse().ok())
            .filter(|it| *it < own)
        {
            Some(stage) => Source::Stage(stage),
            None if name == "scratch" => Source::Scratch,
            None => Source::Image(name.to_owned()),
        }
    }
}

fn platform_variables() -> Variables {
    let own = Platform::own();
    let values = [
        ("PLATFORM", format!("{}/{}", own.os, own.architecture)),
        ("OS", own.os),
        ("VARIANT", String::new()),
        ("ARCH", own.architecture),
    ];
    let of = |side| {
        values
            .clone()
            .map(|(name, it)| (format!("{side}{name}"), it))
    };
    ["BUILD", "TARGET"].into_iter().flat_map(of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn images_are_told_from_stages_and_from_text() {
        let spec = BuildSpec {
            arguments: [("TAG".to_owned(), "2".to_owned())].into(),
            ..BuildSpec::default()
        };
        for (text, expected) in [
            ("from a as a\nFROM A", "a"),
            (
                "ARG TAG=1\nARG B=\"b:$TAG\"\nFROM --platform=$BUILDPLATFORM ${R:+$R/}${C:-${B}}",
                "b:2",
            ),
            (
                "FROM a\nFROM scratch\nCOPY --from=0 a b\nCOPY \\\n# c\n --link --from=b:1 a  b\n",
                "a b:1",
            ),
            (
                "FROM a\nRUN --mount=type=bind,from=b,dst=/b cat <<-'E'\nFROM c\n\tE\nRUN a \\\nFROM d",
                "a b",
            ),
            (
                "FROM a\nRUN echo $((1 << 2)) $(( 1 << n )) '<<E'\nFROM b",
                "b",
            ),
            ("# escape=`\nFROM `\r\n a\r\n", "a"),
            ("FROM --platform=plan9/386 a\nFROM b", "b"),
        ] {
            let file = Dockerfile::parse(text, &spec).unwrap();
            assert_eq!(Vec::from_iter(file.images()).join(" "), expected);
        }
    }

    #[test]
    fn a_target_needs_only_its_own_images() {
        let spec = BuildSpec {
            target: Some("Two".to_owned()),
            ..BuildSpec::default()
        };
        let text = "FROM a AS one\nFROM b\nFROM c AS two\nCOPY --from=one a b\nFROM d";
        let file = Dockerfile::parse(text, &spec).unwrap();
        assert_eq!(Vec::from_iter(file.images()), ["a", "c"]);
        for bad in [
            "FROM",
            "FROM a b",
            "FROM a",
            "FROM --platform=plan9/386 a AS two",
        ] {
            Dockerfile::parse(bad, &spec).unwrap_err();
        }
    }
}
