//! The settings of an image that are kept from buildah, and written into its result.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::path::Path;

use serde_json::{Value, json};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Settings {
    /// buildah discards what `RUN` writes to them.
    pub(super) volumes: BTreeSet<String>,
    /// buildah knows no ranges, and one protocol for each number.
    pub(super) ports: BTreeSet<String>,
    /// The instructions of `ONBUILD`, which need translating like all others.
    pub(super) triggers: Vec<String>,
    /// Of the health check; buildah 1.28 does not know it.
    pub(super) start_interval_ns: Option<u64>,
    /// Those of `--label`, in which buildah 1.43 expands variables.
    pub(super) labels: BTreeMap<String, String>,
    /// Whether the image has the label [`Self::KEY`].
    pub(super) has_key: bool,
}

impl Settings {
    /// A label that only serves buildah's cache.
    pub(super) const KEY: &str = "netd.cache-key";
    /// The fields that base images lose.
    pub(super) const WITHHELD: [&str; 2] = ["Volumes", "OnBuild"];

    /// Appends a new configuration to the archive of an image. Of two entries with one name, the later one counts.
    pub(super) fn amend(&self, archive: &Path) -> io::Result<()> {
        if *self == Self::default() {
            return Ok(());
        }
        let mut file = File::options().read(true).write(true).open(archive)?;
        let (mut found, mut end) = (None, 0);
        for entry in tar::Archive::new(&file).entries_with_seek()? {
            let entry = entry?;
            end = (entry.raw_file_position() + entry.size()).next_multiple_of(512);
            let name = entry.path()?.into_owned();
            if name.extension().is_some_and(|it| it == "json") && name != Path::new("manifest.json")
            {
                found = Some((
                    entry.header().clone(),
                    serde_json::from_reader::<_, Value>(io::BufReader::new(entry))?,
                ));
            }
        }
        let (mut header, mut image) =
            found.ok_or_else(|| io::Error::other("buildah's image has no configuration"))?;
        self.apply(&mut image["config"]);
        let text = image.to_string();
        header.set_size(text.len() as u64);
        header.set_cksum();
        file.seek(SeekFrom::Start(end))?;
        let mut archive = tar::Builder::new(file);
        archive.append(&header, text.as_bytes())?;
        archive.finish()
    }

    fn apply(&self, config: &mut Value) {
        if let Some(labels) = config["Labels"].as_object_mut() {
            labels.remove(Self::KEY);
        }
        for path in &self.volumes {
            config["Volumes"][path] = json!({});
        }
        for port in &self.ports {
            config["ExposedPorts"][port] = json!({});
        }
        for (name, value) in &self.labels {
            config["Labels"][name] = json!(value);
        }
        if !self.triggers.is_empty() {
            config["OnBuild"] = json!(self.triggers);
        }
        if let Some(time) = self.start_interval_ns {
            config["Healthcheck"]["StartInterval"] = json!(time);
        }
    }
}
