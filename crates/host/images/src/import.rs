//! Images made of the files of a root directory.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::SystemTime;

use serde_json::{Value, json};

use crate::blob::BlobWriter;
use crate::document::{Descriptor, Manifest, OCI_CONFIG, OCI_LAYER, OCI_MANIFEST, ProcessDefaults};
use crate::error::Error;
use crate::layer::decompress;
use crate::member;
use crate::name::Name;
use crate::platform::Platform;
use crate::store::{Image, Store};

/// Name and settings of a new image.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    /// Its name; without one it is known by its ID.
    pub name: Option<Name>,
    /// How its containers run.
    pub defaults: ProcessDefaults,
    /// Its author.
    pub author: String,
    /// A note about it.
    pub comment: String,
}

impl Store {
    /// Makes an image of an archive with the files of a root directory, which may be compressed. Blocks.
    ///
    /// # Errors
    /// When it is no archive, or has files that no image can have. No image has the name from it then.
    pub fn import(
        &self,
        wanted: Commit,
        archive: impl Read + Send + 'static,
    ) -> Result<(Name, Image), Error> {
        let usage = self.usage();
        let _guard = usage.blocking_read();
        let layer = self.add_layer(decompress(archive).map_err(Error::ReadArchive)?)?;
        let own = Platform::own();
        let created = now();
        let comment = match wanted.comment.as_str() {
            "" => "Imported from -",
            stated => stated,
        };
        let config = json!({
            "architecture": own.architecture,
            "os": own.os,
            "variant": own.variant.unwrap_or_default(),
            "created": created,
            "config": wanted.defaults,
            "rootfs": {"type": "layers", "diff_ids": [layer.digest]},
            "history": [{"created": created, "comment": comment}],
        });
        self.add_image(wanted.name, &config, vec![layer])
    }

    /// Adds a layer, which is not compressed.
    pub(crate) fn add_layer(&self, archive: impl Read) -> Result<Descriptor, Error> {
        let mut copy = Copy {
            from: archive,
            to: self.writer(u64::MAX)?,
        };
        member::each(&mut copy, Error::ReadArchive, |_| Ok(()))?;
        // What follows the last file belongs to the digest.
        io::copy(&mut copy, &mut io::sink()).map_err(Error::ReadArchive)?;
        let size = copy.to.size();
        if size == 0 {
            return Err(Error::Archive("the archive is empty"));
        }
        Ok(Descriptor {
            media_type: OCI_LAYER.to_owned(),
            digest: copy.to.finish()?,
            size,
            platform: None,
            annotations: None,
        })
    }

    /// Adds an image whose layers are there.
    pub(crate) fn add_image(
        &self,
        name: Option<Name>,
        config: &Value,
        layers: Vec<Descriptor>,
    ) -> Result<(Name, Image), Error> {
        let config = config.to_string();
        self.write(config.as_bytes())?;
        let manifest = json!(Manifest {
            schema_version: 2,
            media_type: Some(OCI_MANIFEST.to_owned()),
            config: Descriptor::new(OCI_CONFIG, config.as_bytes()),
            layers,
        });
        let digest = self.write(manifest.to_string().as_bytes())?;
        let image = self.image(&digest)?;
        let image = image.ok_or_else(|| Error::NotFound(digest.to_string()))?;
        // Says whether an image can have these files.
        self.unpack(&image)?;
        let name = name.unwrap_or_else(|| Name::unnamed(&digest));
        self.sync()?;
        self.tag(&name, &digest)?;
        Ok((name, image))
    }
}

/// The time as images have it.
pub(crate) fn now() -> String {
    humantime::format_rfc3339_seconds(SystemTime::now()).to_string()
}

/// Writes to the store what is read through it.
struct Copy<R> {
    from: R,
    to: BlobWriter,
}

impl<R: Read> Read for Copy<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.from.read(buffer)?;
        self.to.write(&buffer[..count]).map_err(io::Error::other)?;
        Ok(count)
    }
}

impl ProcessDefaults {
    /// Follows an instruction of a Dockerfile, such as `CMD ["nginx"]`.
    ///
    /// # Errors
    /// When it is no instruction that says how containers run.
    pub fn follow(&mut self, instruction: &str) -> Result<(), Error> {
        self.changed(instruction.trim())
            .ok_or_else(|| Error::Instruction(instruction.to_owned()))
    }

    fn changed(&mut self, instruction: &str) -> Option<()> {
        let (word, value) = instruction.split_once(char::is_whitespace)?;
        let value = value.trim();
        match word.to_ascii_uppercase().as_str() {
            "CMD" => self.cmd = Some(command(value)),
            "ENTRYPOINT" => self.entrypoint = Some(command(value)),
            "ENV" => {
                let variables = self.env.get_or_insert_default();
                for (name, value) in pairs(value)? {
                    let prefix = format!("{name}=");
                    variables.retain(|it| !it.starts_with(&prefix));
                    variables.push(prefix + &value);
                }
            }
            "LABEL" => self.labels.get_or_insert_default().extend(pairs(value)?),
            "EXPOSE" => {
                for text in value.split_whitespace() {
                    let all = self.exposed_ports.get_or_insert_default();
                    all.extend(ports(text)?.map(|port| (port, json!({}))));
                }
            }
            "VOLUME" => {
                let paths = list(value).or_else(|| shlex::split(value))?;
                let paths = paths.into_iter().map(|path| (path, json!({})));
                self.volumes.get_or_insert_default().extend(paths);
            }
            "USER" => value.clone_into(&mut self.user),
            "WORKDIR" if value.starts_with('/') => value.clone_into(&mut self.working_dir),
            "STOPSIGNAL" => self.stop_signal = Some(value.to_owned()),
            _ => return None,
        }
        Some(())
    }
}

fn list(value: &str) -> Option<Vec<String>> {
    serde_json::from_str(value).ok()
}

/// A list as JSON, or a line for the shell.
fn command(value: &str) -> Vec<String> {
    list(value).unwrap_or_else(|| ["/bin/sh", "-c", value].map(str::to_owned).into())
}

/// `A=1 B="2 3"`, or `A 2 3` for one.
fn pairs(value: &str) -> Option<BTreeMap<String, String>> {
    let first = value.split_whitespace().next()?;
    if !first.contains('=') {
        let value = value[first.len()..].trim();
        return (!value.is_empty()).then(|| [(first.to_owned(), value.to_owned())].into());
    }
    let pair = |word: String| {
        let (name, value) = word.split_once('=')?;
        (!name.is_empty()).then(|| (name.to_owned(), value.to_owned()))
    };
    shlex::split(value)?.into_iter().map(pair).collect()
}

/// `80`, `53/udp` or `7000-7010`, each with its protocol.
fn ports(text: &str) -> Option<impl Iterator<Item = String>> {
    let (ports, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let protocol = protocol.to_ascii_lowercase();
    let (first, last) = ports.split_once('-').unwrap_or((ports, ports));
    let (first, last): (u16, u16) = (first.parse().ok()?, last.parse().ok()?);
    let is_known = ["tcp", "udp", "sctp"].contains(&protocol.as_str());
    (is_known && 0 < first && first <= last)
        .then(|| (first..=last).map(move |port| format!("{port}/{protocol}")))
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::testing::{Entry, compress, layer, tree};

    fn store() -> (TempDir, Store) {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        (directory, store)
    }

    fn import(store: &Store, archive: Vec<u8>) -> Result<(Name, Image), Error> {
        let mut defaults = ProcessDefaults::default();
        defaults.follow(r#"CMD ["/a"]"#).unwrap();
        let wanted = Commit {
            name: "app:1".parse().ok(),
            defaults,
            ..Commit::default()
        };
        store.import(wanted, io::Cursor::new(archive))
    }

    #[test]
    fn a_root_directory_becomes_an_image() {
        let (_directory, store) = store();
        let files = layer(&[Entry::Directory("bin"), Entry::File("bin/a", b"a")]);
        let (name, image) = import(&store, compress(&files)).unwrap();
        assert_eq!(name.short(), "app:1");
        assert_eq!(store.find("app:1").unwrap().id, image.id);
        assert_eq!(image.defaults.cmd, Some(vec!["/a".to_owned()]));
        let layers = store.unpack(&image).unwrap();
        let place = store.layers().join(&layers[0]);
        assert_eq!(tree(&place), ["bin", "bin/a"]);
        // Others load it.
        let mut archive = Vec::new();
        let saved = store.save(&[(Some(name), image.clone())], &mut archive);
        saved.unwrap();
        let (_other, other) = self::store();
        let loaded = other.load(io::Cursor::new(archive)).unwrap();
        assert_eq!(loaded[0].1.id, image.id);
    }

    #[test]
    fn what_is_no_root_directory_is_refused() {
        let (_directory, store) = store();
        let mut truncated = layer(&[Entry::File("a", &[1; 5000])]);
        truncated.truncate(3000);
        for archive in [Vec::new(), vec![7; 2000], truncated] {
            let result = import(&store, archive);
            assert!(result.is_err(), "{result:?}");
        }
        assert_eq!(store.list().unwrap().len(), 0);
    }

    #[test]
    fn instructions_say_how_containers_run() {
        let mut defaults = ProcessDefaults::default();
        for instruction in [
            "ENV A=1 B=\"2 3\"",
            "env A 4 5",
            "ENTRYPOINT exec a",
            "EXPOSE 80 53/udp 90-91",
            "VOLUME /data \"/a b\"",
            "LABEL a=b",
            "WORKDIR /x",
        ] {
            defaults.follow(instruction).unwrap();
        }
        let all = json!(defaults);
        assert_eq!(all["Env"], json!(["B=2 3", "A=4 5"]));
        assert_eq!(all["Entrypoint"], json!(["/bin/sh", "-c", "exec a"]));
        let keys = |value: &Value| {
            value
                .as_object()
                .unwrap()
                .keys()
                .cloned()
                .collect::<Vec<_>>()
        };
        assert_eq!(
            keys(&all["ExposedPorts"]),
            ["53/udp", "80/tcp", "90/tcp", "91/tcp"]
        );
        assert_eq!(keys(&all["Volumes"]), ["/a b", "/data"]);
        assert_eq!(all["Labels"], json!({"a": "b"}));
        for instruction in [
            "",
            "CMD",
            "RUN a",
            "EXPOSE x",
            "EXPOSE 5-4",
            "ENV A",
            "WORKDIR x",
            "LABEL a=\"b",
        ] {
            let result = defaults.follow(instruction);
            assert!(
                matches!(result, Err(Error::Instruction(_))),
                "{instruction}"
            );
        }
    }
}
