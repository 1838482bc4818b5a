//! Writes the instructions for buildah, and follows the settings of each stage on the way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

use api::BuildSpec;
use model::{DurationSyntax, parse_duration};
use serde_json::Value;

use super::syntax::{self, Instruction};
use super::words::{Expander, Variables, literal};
use super::{BadDockerfile, Dockerfile, Fault, Source, Stage, platform_variables};
use crate::build::buildah::{DEFAULT_PATH, Version};
use crate::build::context::{Context, EMPTY, GENERATED};
use crate::build::network::Network;
use crate::build::settings::Settings;
use crate::build::wrapper::is_proxy;

/// Maximum length of a line that buildah reads.
const MAX_LINE: usize = 65_000;

/// An image that the Dockerfile names.
#[derive(Debug)]
pub(in crate::build) struct Base {
    /// In buildah's storage.
    pub(in crate::build) id: String,
    /// The field `config` of its configuration.
    pub(in crate::build) config: Value,
    pub(in crate::build) layers: usize,
}

#[derive(Debug, Default)]
pub(in crate::build) struct Translation {
    pub(in crate::build) text: String,
    /// The values that the text cannot hold: a line feed, and platforms.
    pub(in crate::build) arguments: Variables,
    /// The names of the request's arguments that the Dockerfile does not declare.
    pub(in crate::build) unused: BTreeSet<String>,
    /// Whether a step runs a command.
    pub(in crate::build) has_run: bool,
    /// Whether the text has the stage with a copy of the context.
    pub(super) has_context_stage: bool,
    pub(in crate::build) settings: Settings,
    /// The number of layers that the result has from an image.
    pub(in crate::build) base_layers: usize,
}

pub(in crate::build) struct Translator<'a> {
    pub(in crate::build) file: &'a Dockerfile,
    pub(in crate::build) spec: &'a BuildSpec,
    pub(in crate::build) network: Network,
    pub(in crate::build) bases: &'a BTreeMap<String, Base>,
    pub(in crate::build) context: &'a Context,
    pub(in crate::build) version: Version,
}

/// A stage after some of its instructions.
#[derive(Clone, Default)]
pub(super) struct State {
    environment: Variables,
    arguments: Variables,
    /// The image's values of the variables that a later `ARG` has replaced for the build.
    shadowed: Variables,
    directory: String,
    user: String,
    shell: Vec<String>,
    /// Whether this stage has set `CMD`: `ENTRYPOINT` clears only that of its base.
    has_command: bool,
    settings: Settings,
}

/// The translation of one stage.
pub(super) struct Writer<'a> {
    pub(super) build: &'a Translator<'a>,
    pub(super) out: &'a mut Translation,
    pub(super) index: usize,
    pub(super) state: State,
}

impl Translator<'_> {
    /// Also writes the files that the text refers to.
    pub(in crate::build) fn translate(&self) -> Result<Translation, BadDockerfile> {
        let (mut out, mut states) = (Translation::default(), Vec::<State>::new());
        let is_unused = |name: &&String| !self.file.global.contains_key(*name) && !is_proxy(name);
        out.unused = self
            .spec
            .arguments
            .keys()
            .filter(is_unused)
            .cloned()
            .collect();
        for (index, stage) in self.file.stages.iter().enumerate() {
            let state = match &stage.base {
                Source::Stage(base) => states[*base].clone(),
                Source::Image(name) => {
                    State::of(self.bases.get(name).map_or(&Value::Null, |it| &it.config))
                }
                Source::Scratch => State::of(&Value::Null),
            };
            let mut writer = Writer {
                build: self,
                out: &mut out,
                index,
                state,
            };
            if stage.is_needed {
                writer.stage(stage)?;
            }
            states.push(writer.state);
        }
        out.settings = states.pop().unwrap_or_default().settings;
        out.settings.labels.clone_from(&self.spec.labels);
        let mut base = self.file.stages.last().map(|it| &it.base);
        while let Some(Source::Stage(index)) = base {
            base = Some(&self.file.stages[*index].base);
        }
        if let Some(Source::Image(name)) = base {
            out.base_layers = self.bases.get(name).map_or(0, |it| it.layers);
        }
        Ok(out)
    }

    /// The name by which buildah knows a source.
    pub(super) fn name(&self, source: &Source) -> Result<String, Fault> {
        let name = match source {
            Source::Scratch => Some("scratch".to_owned()),
            Source::Stage(index) => {
                let stage = &self.file.stages[*index];
                stage.is_needed.then(|| {
                    stage
                        .name
                        .clone()
                        .unwrap_or_else(|| format!("stage-{index}"))
                })
            }
            Source::Image(name) => self.bases.get(name).map(|it| it.id.clone()),
        };
        name.ok_or_else(|| Fault::NeedsBuildKit("a source that only ONBUILD names".to_owned()))
    }

    pub(super) fn need(&self, form: &str, since: Version) -> Result<(), Fault> {
        (self.version >= since)
            .then_some(())
            .ok_or_else(|| Fault::Needs(form.to_owned(), since))
    }
}

impl State {
    fn of(config: &Value) -> Self {
        let text = |it: &Value| it.as_str().unwrap_or_default().to_owned();
        let list =
            |field: &str| Vec::from_iter(config[field].as_array().into_iter().flatten().map(text));
        let variables = list("Env");
        let variables = [("PATH", DEFAULT_PATH)]
            .into_iter()
            .chain(variables.iter().filter_map(|it| it.split_once('=')));
        Self {
            environment: variables
                .map(|(name, it)| (name.to_owned(), it.to_owned()))
                .collect(),
            arguments: Variables::new(),
            shadowed: Variables::new(),
            directory: text(&config["WorkingDir"]),
            user: text(&config["User"]),
            shell: list("Shell"),
            has_command: false,
            settings: Settings {
                volumes: config["Volumes"]
                    .as_object()
                    .into_iter()
                    .flat_map(|it| it.keys().cloned())
                    .collect(),
                triggers: list("OnBuild"),
                start_interval_ns: config["Healthcheck"]["StartInterval"].as_u64(),
                ..Settings::default()
            },
        }
    }

    /// The command that runs a script, in JSON.
    pub(super) fn with_shell(&self, script: &str) -> String {
        let mut words = Vec::from_iter(self.shell.iter().map(String::as_str));
        if words.is_empty() {
            words = vec!["/bin/sh", "-c"];
        }
        words.push(script);
        Value::from(words).to_string()
    }

    /// A path as seen from the working directory.
    pub(super) fn absolute(&self, path: &str) -> String {
        let mut result = PathBuf::from("/");
        for part in Path::new(&self.directory).join(path).components() {
            match part {
                Component::ParentDir => drop(result.pop()),
                Component::Normal(name) => result.push(name),
                Component::Prefix(_) | Component::RootDir | Component::CurDir => {}
            }
        }
        result.display().to_string()
    }
}

impl Writer<'_> {
    fn stage(&mut self, stage: &Stage) -> Result<(), BadDockerfile> {
        self.start(stage).map_err(|it| stage.from.refuse(it))?;
        let mut triggers =
            syntax::instructions(&std::mem::take(&mut self.state.settings.triggers).join("\n"))?;
        triggers.iter_mut().for_each(|it| it.line = stage.from.line);
        triggers
            .iter()
            .chain(&stage.instructions)
            .try_for_each(|it| self.instruction(it).map_err(|fault| it.refuse(fault)))?;
        if self.index + 1 == self.build.file.stages.len() {
            for (name, value) in std::mem::take(&mut self.state.shadowed) {
                self.set(&name, &value)
                    .map_err(|it| stage.from.refuse(it))?;
            }
        }
        let is_read = self
            .build
            .file
            .stages
            .iter()
            .any(|it| it.reads.contains(&Source::Stage(self.index)));
        if is_read && self.build.version < Version(1, 29) {
            // A mount of a stage lacks its last step if that has come from the cache.
            self.line(&format!("WORKDIR {}", literal(&self.state.absolute(""))))
                .map_err(|it| stage.from.refuse(it))?;
        }
        Ok(())
    }

    fn start(&mut self, stage: &Stage) -> Result<(), Fault> {
        let (base, name) = (
            self.build.name(&stage.base)?,
            self.build.name(&Source::Stage(self.index))?,
        );
        self.line(&format!("FROM {base} AS {name}"))?;
        self.state.has_command = false;
        // A stage inherits the arguments of its base.
        self.arguments(self.state.arguments.clone())
    }

    fn instruction(&mut self, instruction: &Instruction) -> Result<(), Fault> {
        let (keyword, rest) = (instruction.keyword.as_str(), instruction.rest.as_str());
        let mut scope = Expander {
            variables: self.state.arguments.clone(),
            escape: self.build.file.escape,
        };
        scope.variables.extend(self.state.environment.clone());
        self.state.has_command |= keyword == "CMD";
        if keyword == "ENTRYPOINT" && self.state.has_command {
            self.add_to_key("cmd")?;
        }
        match (keyword, instruction.flags.first()) {
            ("RUN", _) => self.run(instruction, &scope)?,
            ("COPY" | "ADD", _) => self.copy(instruction, &scope)?,
            ("HEALTHCHECK", _) => self.health_check(instruction)?,
            (_, Some((flag, _))) => return Err(Fault::Flag(flag.clone())),
            ("ARG", _) => {
                let declared = self.build.file.declare(rest, &mut scope, self.build.spec)?;
                self.shadow(&declared)?;
                self.arguments(declared)?;
            }
            ("ENV" | "LABEL", _) => {
                let pairs = scope.pairs(rest)?;
                let words = pairs
                    .iter()
                    .map(|(name, it)| Ok(format!("{}={}", literal(name), self.value(it)?)));
                let words = words.collect::<Result<Vec<_>, Fault>>()?;
                self.line(&format!("{keyword} {}", words.join(" ")))?;
                for (name, value) in pairs.into_iter().filter(|_| keyword == "ENV") {
                    self.state.shadowed.remove(&name);
                    self.state.environment.insert(name, value);
                }
            }
            ("WORKDIR", _) => self.enter(&scope.word(rest)?)?,
            ("USER", _) => {
                self.state.user = scope.word(rest)?;
                self.line(&format!("USER {}", literal(&self.state.user)))?;
            }
            ("EXPOSE", _) => self.expose(&scope.word(rest)?)?,
            ("STOPSIGNAL", _) => self.line(&format!("{keyword} {}", scope.word(rest)?))?,
            ("VOLUME", _) => {
                let paths = scope.list(rest)?;
                if paths.is_empty() || paths.iter().any(String::is_empty) {
                    return Err(Fault::Expected("a path"));
                }
                self.state.settings.volumes.extend(paths);
            }
            ("ONBUILD", _) => self.state.settings.triggers.push(instruction.script()),
            ("SHELL", _) => {
                self.state.shell =
                    serde_json::from_str(rest).map_err(|_| Fault::Expected("a list in JSON"))?;
                self.line(&format!("SHELL {rest}"))?;
            }
            ("CMD" | "ENTRYPOINT", _)
                if !self.state.shell.is_empty()
                    && serde_json::from_str::<Vec<String>>(rest).is_err() =>
            {
                self.line(&format!("{keyword} {}", self.state.with_shell(rest)))?;
            }
            ("CMD" | "ENTRYPOINT" | "MAINTAINER", _) => self.line(&format!("{keyword} {rest}"))?,
            _ => return Err(Fault::Instruction),
        }
        Ok(())
    }

    /// The values are written into the text: on buildah's command line all users could read them, and in its environment names
    /// such as `PATH` would affect buildah itself.
    fn arguments(&mut self, declared: Variables) -> Result<(), Fault> {
        for (name, value) in declared {
            let is_given = self.build.spec.arguments.contains_key(&name);
            self.out.unused.remove(&name);
            if is_given && platform_variables().contains_key(&name) {
                // buildah derives some of these from others, unless the request has them.
                self.out.arguments.insert(name.clone(), value.clone());
                self.line(&format!("ARG {name}"))?;
            } else if ["BUILDPLATFORM", "TARGETPLATFORM"].contains(&name.as_str()) {
                // buildah 1.37 refuses a value, and has its own.
                self.line(&format!("ARG {name}"))?;
            } else {
                let value = self.value(&value)?;
                self.line(&format!("ARG {name}={value}"))?;
                if is_proxy(&name) {
                    // Only this form makes a proxy part of the cache's keys.
                    self.line(&format!("ARG {name}"))?;
                }
            }
            self.state.arguments.insert(name, value);
        }
        Ok(())
    }

    /// For BuildKit the later of `ENV` and `ARG` counts, for buildah always `ENV`.
    fn shadow(&mut self, declared: &Variables) -> Result<(), Fault> {
        for (name, value) in declared {
            if let Some(old) = self
                .state
                .environment
                .get_mut(name)
                .filter(|it| *it != value)
            {
                let old = std::mem::replace(old, value.clone());
                self.state.shadowed.entry(name.clone()).or_insert(old);
                self.set(name, value)?;
            }
        }
        Ok(())
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), Fault> {
        let value = self.value(value)?;
        self.line(&format!("ENV {}={value}", literal(name)))
    }

    /// The word for a value. A line feed has no escape, and so comes from an argument.
    fn value(&mut self, text: &str) -> Result<String, Fault> {
        if text.contains('\n') {
            self.out
                .arguments
                .insert("NETD_LF".to_owned(), "\n".to_owned());
            self.line("ARG NETD_LF")?;
        }
        Ok(Vec::from_iter(text.split('\n').map(literal)).join("${NETD_LF}"))
    }

    /// buildah creates a working directory only for `RUN`, and for root. Copying leaves one that exists as it is.
    fn enter(&mut self, path: &str) -> Result<(), Fault> {
        let directory = self.state.absolute(path);
        if directory != "/" {
            let mut flags = vec![("from", GENERATED.to_owned())];
            if !["", "root"].contains(&self.state.user.as_str()) {
                flags.push(("chown", self.state.user.clone()));
            }
            self.transfer("COPY", &flags, &[EMPTY.to_owned(), format!("{directory}/")])?;
        }
        self.line(&format!("WORKDIR {}", literal(&directory)))?;
        self.state.directory = directory;
        Ok(())
    }

    fn expose(&mut self, ports: &str) -> Result<(), Fault> {
        let mut image = images::ProcessDefaults::default();
        // Docker ignores the host's part of `8080:80`.
        for port in ports
            .split_whitespace()
            .filter_map(|it| it.rsplit(':').next())
        {
            image
                .follow(&format!("EXPOSE {port}"))
                .map_err(|_| Fault::Expected("ports such as 80 or 53/udp"))?;
        }
        self.state
            .settings
            .ports
            .extend(image.exposed_ports.unwrap_or_default().into_keys());
        Ok(())
    }

    fn health_check(&mut self, instruction: &Instruction) -> Result<(), Fault> {
        let mut words = vec!["HEALTHCHECK".to_owned()];
        self.state.settings.start_interval_ns = None;
        for (flag, value) in &instruction.flags {
            match flag.as_str() {
                "start-interval" => {
                    let time = parse_duration(value.trim_matches('"'), DurationSyntax::Go)
                        .map_err(|_| Fault::Expected("a duration such as 5s"))?;
                    self.state.settings.start_interval_ns = time.as_nanos().try_into().ok();
                }
                "interval" | "timeout" | "start-period" | "retries" => {
                    words.push(format!("--{flag}={value}"))
                }
                _ => return Err(Fault::Flag(flag.clone())),
            }
        }
        self.line(&format!("{} {}", words.join(" "), instruction.rest))
    }

    /// Keeps the next step from the cached results that buildah cannot tell from its own.
    pub(super) fn add_to_key(&mut self, text: &str) -> Result<(), Fault> {
        if text.is_empty() {
            return Ok(());
        }
        self.state.settings.has_key = true;
        self.line(&format!("LABEL {}={}", Settings::KEY, literal(text)))
    }

    pub(super) fn line(&mut self, text: &str) -> Result<(), Fault> {
        if text.len() > MAX_LINE {
            return Err(Fault::TooLong);
        }
        if text.contains('\n') || text.trim_end().ends_with('\\') {
            return Err(Fault::Expected("no line feed, and no backslash at the end"));
        }
        self.out.text.extend([text, "\n"]);
        Ok(())
    }
}

/// A flag as buildah reads it: it removes one level of quotes, and then expands the value.
pub(super) fn flag(name: &str, value: &str) -> String {
    format!(" --{name}={}", literal(&literal(value)))
}
