use super::*;

const IDS: (Id, Id) = (Id::new(1), Id::new(2));

fn volumes() -> (tempfile::TempDir, Volumes) {
    let state = tempfile::tempdir().unwrap();
    let volumes = Volumes::new(state.path());
    let data = volumes.create("data", &VolumeSettings::default()).unwrap();
    fs::write(data.directory.join("rows"), "old").unwrap();
    (state, volumes)
}

fn rows(volumes: &Volumes) -> Vec<String> {
    let read = |it: crate::Volume| fs::read_to_string(it.directory.join("rows")).unwrap();
    volumes.list().unwrap().into_iter().map(read).collect()
}

#[test]
fn only_the_marked_copy_opens() {
    let (_state, volumes) = volumes();
    volumes.open("data", IDS, false).unwrap();
    volumes.open("data", IDS, true).unwrap_err();
    volumes.mark("data", IDS.1, CopyState::Valid).unwrap();
    volumes.open("data", IDS, true).unwrap();
    volumes.open("data", (IDS.0, Id::new(3)), true).unwrap_err();
    remove_tree(&volumes.find("data").unwrap().directory).unwrap();
    let error = volumes.open("data", IDS, true).unwrap_err();
    assert!(matches!(error, VolumeError::Missing(_)));
}

#[test]
fn a_complete_copy_is_installed_and_the_earlier_files_stay() {
    let (_state, volumes) = volumes();
    let incoming = volumes.incoming(IDS);
    incoming.create(&VolumeSettings::default()).unwrap();
    fs::write(incoming.data().join("rows"), "new").unwrap();
    volumes.open("data", IDS, true).unwrap_err();
    assert_eq!(rows(&volumes), ["old"]);
    incoming.complete(IDS.1).unwrap();
    volumes.keep_incoming(&[IDS]);
    volumes.open("data", IDS, true).unwrap();
    assert_eq!(rows(&volumes), ["new", "old"]);
}

#[test]
fn a_held_volume_is_not_removed_and_a_removed_one_leaves_its_marker() {
    let (_state, volumes) = volumes();
    volumes.mark("data", IDS.1, CopyState::Valid).unwrap();
    let hold = volumes.hold("data").unwrap();
    volumes.hold("data").unwrap_err();
    volumes.remove("data", || Ok(Vec::new())).unwrap_err();
    drop(hold);
    volumes.remove("data", || Ok(Vec::new())).unwrap();
    assert_eq!(volumes.marker("data").unwrap().state, CopyState::Removed);
    volumes.disown("data").unwrap();
    assert_eq!(fs::read_dir(&volumes.0).unwrap().count(), 0);
}

#[test]
fn a_return_without_room_borrows_the_old_copy_and_gives_it_back() {
    let state = tempfile::tempdir().unwrap();
    let (volumes, ids) = (Volumes::new(state.path()), (Id::new(1), Id::new(2)));
    let data = volumes
        .create("data", &VolumeSettings::default())
        .unwrap()
        .directory;
    fs::write(data.join("row"), "1").unwrap();
    volumes.mark("data", ids.0, CopyState::Valid).unwrap();
    // As on a full disk, no marker can be written.
    fs::create_dir(data.with_file_name("copy.new")).unwrap();
    volumes.mark("data", ids.0, CopyState::Sent).unwrap();
    volumes.disown("data").unwrap();
    let copy = volumes.incoming(ids);
    volumes.lend_moved("data", &copy, 1).unwrap();
    volumes.lend_moved("data", &copy, u64::MAX).unwrap_err();
    volumes
        .lend(&volumes.moved_copy("data").unwrap(), &copy)
        .unwrap();
    assert!(copy.data().join("row").exists());
    volumes.keep_incoming(&[]);
    let old = volumes.moved_copy("data").unwrap();
    assert!(old.extension().unwrap() == "partial" && old.join("_data/row").exists());
}

#[test]
fn a_copy_that_a_recovery_has_replaced_gets_another_name_and_stays() {
    let (_state, volumes) = volumes();
    volumes.mark("data", IDS.1, CopyState::Valid).unwrap();
    volumes.retire("data").unwrap();
    let name = volumes.list().unwrap().remove(0).name;
    assert!(volumes.is_replaced(&name) && !volumes.is_replaced("data"));
    assert!(volumes.markers().is_empty() && !volumes.has_moved_away("data"));
    assert_eq!(rows(&volumes), ["old"]);
}

#[test]
fn a_replacement_of_two_volumes_is_completed_after_a_crash() {
    let (_state, volumes) = volumes();
    let all = [("wal", IDS.0), ("data", IDS.1)].map(|(name, id)| {
        let staging = volumes.import(id);
        staging.create(&VolumeSettings::default()).unwrap();
        fs::write(staging.data().join("rows"), name).unwrap();
        (name.to_owned(), staging, None)
    });
    volumes.plan(&all).unwrap();
    volumes.install("wal", &all[0].1).unwrap();
    volumes.end_imports();
    assert_eq!(rows(&volumes), ["data", "old", "wal"]);
}
