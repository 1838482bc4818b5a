use std::os::unix::fs::{FileExt as _, PermissionsExt as _, symlink};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

#[test]
fn a_copy_follows_any_changes_and_interruptions() {
    let [volume, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (volume, copy, mut random) = (volume.path(), copy.path(), fastrand::Rng::with_seed(53));
    for round in 0..60 {
        // Many steps do not apply to the present tree.
        (0..12).for_each(|_| drop(change(volume, &mut random)));
        let steps = AtomicUsize::new(random.usize(..20));
        let interrupt = || {
            if steps.fetch_sub(1, Ordering::Relaxed) == 0 {
                Err(ErrorKind::TimedOut.into())
            } else {
                Ok(())
            }
        };
        drop(refresh(volume, copy, Writers::Running, &interrupt));
        drop(change(volume, &mut random));
        let totals = refresh(volume, copy, Writers::Paused, &|| Ok(())).unwrap();
        assert_eq!(listing(copy), listing(volume), "round {round}");
        assert_eq!(totals, Totals::of(copy).unwrap());
    }
}

#[test]
fn a_write_to_a_mapped_page_that_was_dirty_already_is_seen() {
    const WRITER: &str = "import mmap, sys, time
file = open(sys.argv[1], 'r+b'); page = mmap.mmap(file.fileno(), 0)
page[0] = 1; time.sleep(1.1); print(flush=True); sys.stdin.read(); page[0] = 2";
    let [volume, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (file, piped) = (volume.path().join("file"), std::process::Stdio::piped);
    fs::write(&file, [0]).unwrap();
    let mut writer = Command::new("python3")
        .args(["-c", WRITER])
        .arg(file)
        .stdin(piped())
        .stdout(piped())
        .spawn()
        .unwrap();
    io::Read::read_exact(writer.stdout.as_mut().unwrap(), &mut [0]).unwrap();
    refresh(volume.path(), copy.path(), Writers::Running, &|| Ok(())).unwrap();
    assert!(writer.wait().unwrap().success());
    refresh(volume.path(), copy.path(), Writers::Paused, &|| Ok(())).unwrap();
    assert_eq!(fs::read(copy.path().join("file")).unwrap(), [2]);
}

fn change(root: &Path, random: &mut fastrand::Rng) -> io::Result<()> {
    let [path, other] = [(); 2]
        .map(|()| root.join(["a", "b", "c", "a/x", "a/y", "b/x", "a/x/z"][random.usize(..7)]));
    let open = || {
        File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)
    };
    match random.u8(..10) {
        0 => fs::create_dir(&path),
        1 => remove(&path),
        2 => fs::rename(&path, other),
        3 if path.is_file() => fs::hard_link(&path, other),
        4 => symlink("nowhere/at/all", &path),
        5 => open()?.set_len(random.u64(..9 << 20)),
        6 => fs::set_permissions(
            &path,
            fs::Permissions::from_mode(0o700 | random.u32(..0o100)),
        ),
        7 => Ok(rustix::fs::setxattr(
            &path,
            "user.note",
            &[random.u8(..)],
            XattrFlags::empty(),
        )?),
        _ => open()?.write_all_at(&[random.u8(..); 5000], random.u64(..9 << 20)),
    }
}

fn listing(root: &Path) -> Vec<String> {
    let describe = |entry: walkdir::DirEntry| {
        let (path, it) = (entry.path(), entry.metadata().unwrap());
        let content = (
            fs::read(path)
                .ok()
                .map(|it| xxhash_rust::xxh3::xxh3_64(&it)),
            fs::read_link(path).ok(),
        );
        let mut note = [0];
        let note = rustix::fs::lgetxattr(path, "user.note", &mut note).map(|_| note);
        format!(
            "{:?}",
            (
                path.strip_prefix(root),
                it.mode(),
                it.nlink(),
                it.modified(),
                note,
                content
            )
        )
    };
    WalkDir::new(root)
        .sort_by_file_name()
        .into_iter()
        .map(|it| describe(it.unwrap()))
        .collect()
}
