use super::*;

fn settings(label: &str) -> VolumeSettings {
    let mut settings = VolumeSettings::default();
    settings.labels.insert(label.to_owned(), String::new());
    settings
}

#[test]
fn a_volume_is_there_until_it_is_removed() {
    let state = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(state.path());
    assert!(volumes.list().unwrap().is_empty());
    let made = volumes.create("data", &settings("a")).unwrap();
    fs::write(made.directory.join("file"), "1").unwrap();
    assert_eq!(volumes.create("data", &settings("a")).unwrap(), made);
    assert_eq!(
        volumes.create("data", &VolumeSettings::default()).unwrap(),
        made
    );
    let other = volumes.create("data", &settings("b"));
    assert_eq!(other.unwrap(), made);
    let mut device = settings("a");
    device.options.insert("type".into(), "tmpfs".into());
    let other = volumes.create("data", &device);
    assert!(matches!(other, Err(VolumeError::Taken(_))), "{other:?}");
    assert_eq!(volumes.list().unwrap(), [made]);
    let used = volumes.remove("data", || Ok(vec!["box".to_owned()]));
    assert!(matches!(used, Err(VolumeError::InUse { .. })), "{used:?}");
    volumes.remove("data", || Ok(Vec::new())).unwrap();
    assert!(volumes.list().unwrap().is_empty());
    let again = volumes.remove("data", || Ok(Vec::new()));
    assert!(matches!(again, Err(VolumeError::NotFound(_))), "{again:?}");
}

#[test]
fn new_and_existing_volumes_are_closed_to_other_users() {
    let state = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(state.path());
    let data = volumes.create("data", &settings("a")).unwrap().directory;
    let paths = [volumes.0.clone(), data.with_file_name(SETTINGS)];
    let modes = || {
        paths
            .each_ref()
            .map(|it| it.metadata().unwrap().permissions().mode() & 0o777)
    };
    assert_eq!(modes(), [0o700, 0o600]);
    for path in &paths {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    volumes.make_private().unwrap();
    assert_eq!(modes(), [0o700, 0o600]);
}

#[test]
fn settings_are_those_of_the_newest_volume_of_a_name() {
    let state = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(state.path());
    let made = volumes.create("data", &settings("a")).unwrap();
    // netd was killed while it removed the volume.
    fs::remove_dir(&made.directory).unwrap();
    let again = volumes.create("data", &VolumeSettings::default()).unwrap();
    assert_eq!(again.settings, VolumeSettings::default());
    // A volume with damaged settings can be removed.
    fs::write(again.directory.with_file_name(SETTINGS), "{").unwrap();
    assert_eq!(volumes.list().unwrap().len(), 1);
    volumes.remove("data", || Ok(Vec::new())).unwrap();
}

#[test]
fn files_of_other_file_systems_are_not_removed() {
    if !rustix::process::geteuid().is_root() {
        eprintln!("SKIPPED: needs root");
        return;
    }
    let real = tempfile::tempdir().unwrap();
    let link = real.path().join("link");
    std::os::unix::fs::symlink(real.path(), &link).unwrap();
    let volumes = Volumes::new(&link);
    let made = volumes.create("data", &VolumeSettings::default()).unwrap();
    let inner = made.directory.join("inner");
    fs::create_dir(&inner).unwrap();
    let source = tempfile::tempdir().unwrap();
    fs::write(source.path().join("file"), "1").unwrap();
    let bind = |place: &Path| {
        let flags = nix::mount::MsFlags::MS_BIND;
        nix::mount::mount(
            Some(source.path()),
            place,
            None::<&str>,
            flags,
            None::<&str>,
        )
    };
    bind(&inner).unwrap();
    let removed = volumes.remove("data", || Ok(Vec::new()));
    umount(&inner).unwrap();
    assert!(matches!(removed, Err(VolumeError::Mounted { .. })));
    // The device of a volume is unmounted.
    bind(&made.directory).unwrap();
    assert!(is_mounted(&made.directory).unwrap());
    volumes.remove("data", || Ok(Vec::new())).unwrap();
    assert!(source.path().join("file").exists());
}

#[test]
fn the_last_user_unmounts_the_device_of_a_volume() {
    let [state, source] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let volumes = Volumes::new(state.path());
    let mut settings = VolumeSettings::default();
    settings.options.insert("o".to_owned(), "bind".to_owned());
    let data = volumes.create("data", &settings).unwrap().directory;
    let container = state.path().join(STANDALONE).join("one");
    fs::create_dir_all(&container).unwrap();
    let (starting, copy) = (Use::new(&volumes.0, "data"), Use::new(&volumes.0, "data"));
    rustix::mount::mount_bind(source.path(), &data).unwrap();
    let mut mounted = Vec::new();
    drop(copy);
    mounted.push(volumes.mounted().unwrap().len());
    let spec = serde_json::json!({"mounts": [{"source": data}]});
    shim::write(&container.join(shim::SPEC), &spec).unwrap();
    drop(starting);
    mounted.push(volumes.mounted().unwrap().len());
    let removal = Use::of_container(&container);
    fs::remove_file(container.join(shim::SPEC)).unwrap();
    drop(removal);
    mounted.push(volumes.mounted().unwrap().len());
    assert_eq!(mounted, [1, 1, 0]);
}

#[test]
fn what_cannot_be_is_refused() {
    let state = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(state.path());
    for name in ["", "..", "a/b", "/a", "ä"] {
        let created = volumes.create(name, &VolumeSettings::default());
        assert!(matches!(created, Err(VolumeError::Name(_))), "{name:?}");
        let found = volumes.find(name);
        assert!(matches!(found, Err(VolumeError::NotFound(_))), "{name:?}");
    }
    let mut settings = VolumeSettings::default();
    settings.options.insert("size".to_owned(), "1".to_owned());
    let created = volumes.create("data", &settings);
    assert!(matches!(created, Err(VolumeError::Option { .. })));
    assert!(!state.path().join(VOLUMES).exists());
}

#[test]
fn volumes_of_a_container_are_those_that_it_mounts() {
    let directory = tempfile::tempdir().unwrap();
    let volumes = Path::new("/state/volumes");
    assert!(of_container(directory.path(), volumes).is_empty());
    let mounts = serde_json::json!({"mounts": [
        {"source": "/state/volumes/data/_data"}, {"source": "/srv"}, {"destination": "/proc"},
    ]});
    shim::write(&directory.path().join(shim::SPEC), &mounts).unwrap();
    let names = of_container(directory.path(), volumes);
    assert_eq!(names, BTreeSet::from(["data".to_owned()]));
}
