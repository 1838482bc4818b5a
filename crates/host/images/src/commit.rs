//! Images made of a container's changes.

use std::io::Read;

use serde_json::{Value, json};

use crate::document::{Manifest, read};
use crate::error::Error;
use crate::import::{Commit, now};
use crate::name::Name;
use crate::store::{Image, Store};

impl Store {
    /// Makes an image that has one more layer than another one. Blocks.
    ///
    /// # Errors
    /// When the layer is no archive, or has files that no image can have. No image has the name from it then.
    pub fn commit(
        &self,
        base: &Image,
        layer: impl Read,
        commit: Commit,
    ) -> Result<(Name, Image), Error> {
        let usage = self.usage();
        let _guard = usage.blocking_read();
        let missing = || Error::NotFound(base.digest.to_string());
        let manifest = self.selected(&base.digest)?.ok_or_else(missing)?;
        let text = self.document(&manifest)?.ok_or_else(missing)?;
        let Manifest { mut layers, .. } = read(&manifest, &text)?;
        let text = self.document(&base.id)?.ok_or_else(missing)?;
        let mut config = Value::Object(read(&base.id, &text)?);

        let layer = self.add_layer(layer)?;
        let created = now();
        config["created"] = json!(created);
        config["author"] = json!(commit.author);
        config["comment"] = json!(commit.comment);
        config["parent"] = json!(base.id);
        // What netd does not know, such as instructions for builds on this image, stays.
        if !config["config"].is_object() {
            config["config"] = json!({});
        }
        if let (Value::Object(known), Value::Object(all)) =
            (json!(commit.defaults), &mut config["config"])
        {
            all.extend(known);
        }
        let contents = base.layers.iter().map(|it| &it.content);
        let contents: Vec<_> = contents.chain([&layer.digest]).collect();
        config["rootfs"] = json!({"type": "layers", "diff_ids": contents});
        let entry = json!({"created": created, "author": commit.author, "comment": commit.comment});
        match config["history"].as_array_mut() {
            Some(history) => history.push(entry),
            None => config["history"] = json!([entry]),
        }
        layers.push(layer);
        self.add_image(commit.name, &config, layers)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;
    use crate::testing::{Entry, archive, layer, tree};

    #[test]
    fn a_layer_is_added_to_an_image() {
        let directory = tempfile::tempdir().unwrap();
        let store = Store::open(directory.path()).unwrap();
        let first = layer(&[Entry::File("a", b"a"), Entry::File("b", b"b")]);
        let base = store.load(Cursor::new(archive("app:1", &[first]))).unwrap();
        let base = &base[0].1;
        let mut defaults = base.defaults.clone();
        defaults.follow("USER me").unwrap();
        let commit = Commit {
            name: Some("app:2".parse().unwrap()),
            defaults,
            author: "\"me\"".to_owned(),
            ..Commit::default()
        };
        let second = layer(&[Entry::File("c", b"c"), Entry::File(".wh.a", b"")]);
        let (name, image) = store.commit(base, second.as_slice(), commit).unwrap();
        assert_eq!((name.short().as_str(), image.layers.len()), ("app:2", 2));
        assert_eq!(
            (image.defaults.user.as_str(), &image.defaults.cmd),
            ("me", &base.defaults.cmd)
        );
        let top = &store.unpack(&image).unwrap()[0];
        assert_eq!(tree(&store.layers().join(top)), ["a", "c"]);
        assert_eq!(store.find("app:1").unwrap().id, base.id);

        let cut = &second[..700];
        assert!(store.commit(base, cut, Commit::default()).is_err());
        assert_eq!(store.list().unwrap().len(), 2);
    }
}
