//! The fuzz target for Compose files. `tests/tests/fuzz.rs` replays its corpus, too.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use compose::Options;
use simulation::foreign::Target;

/// Every target by its name, which is also that of its corpus.
pub(crate) const TARGETS: [(&str, Target); 1] = [("stacks", stacks)];

/// The files of a project, separated by form feeds. The canonical file of a project never means another one.
fn stacks(bytes: &[u8]) {
    let directory = Path::new("/project");
    let paths = ["compose.yaml", ".env", "other.yaml", "sub/file"].map(|it| directory.join(it));
    let contents = bytes.split(|it| *it == b'\x0c').map(<[u8]>::to_vec);
    let mut files: BTreeMap<PathBuf, _> = paths.iter().cloned().zip(contents).collect();
    let options = Options {
        name: Some("stack".to_owned()),
        directory: directory.to_owned(),
        profiles: vec!["*".to_owned()],
        ..Options::default()
    };
    let Ok(project) = compose::load(&options, &files) else {
        return;
    };
    if let Ok(deployment) = project.deployment(&files, &compose::Site::default()) {
        assert_eq!(deployment.services.len(), deployment.spec.services.len());
    }
    files.insert(paths[0].clone(), project.to_yaml().into_bytes());
    if let Ok(again) = compose::load(&options, &files) {
        assert_eq!(again.to_json(), project.to_json());
    }
}
