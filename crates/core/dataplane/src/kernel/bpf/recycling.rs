//! Passes verified programs and their maps from one test to the next. The verifier takes more than a second for each
//! node, which would be most of the time of the test suite.
//!
//! A program is bound to its maps, so both are passed on, and every map is emptied in between. netd then finds its
//! [`ProgramCache`] filled, as at a restart, and its maps as at a first start. netd itself never calls this module.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use aya::maps::{Map, MapData, MapType, RingBuf};
use aya::programs::ProgramInfo;

use super::object::OBJECT;
use super::program_cache::ProgramCache;
use super::table::slice;
use super::{filesystem, swapped, sys};
use crate::names::Names;

/// Where netd mounts the BPF file system by default.
pub const BPFFS: &str = "/sys/fs/bpf";

/// Entries per batch; more than a bucket of a hash map has.
const CHUNK: u32 = 4096;

/// The data planes that tests have finished with: a directory of pins for each.
#[derive(Debug)]
pub struct Recycler {
    directory: PathBuf,
}

/// The pinned maps and programs of an instance, by their paths below the directory of its layout.
#[derive(Debug)]
pub struct Loaded(BTreeMap<PathBuf, OwnedFd>);

impl Recycler {
    /// Names the test run whose processes share a recycler.
    pub const VARIABLE: &str = "NETD_TEST_POOL";

    /// Creates the recycler of a test run.
    ///
    /// # Errors
    /// Without root privileges.
    pub fn create(run: &str) -> io::Result<Self> {
        filesystem::mount_bpffs(Path::new(BPFFS)).map_err(io::Error::other)?;
        let recycler = Self::of(run);
        fs::create_dir(&recycler.directory)?;
        Ok(recycler)
    }

    /// The recycler of this test run, if it has one.
    #[must_use]
    pub fn from_environment() -> Option<Self> {
        env::var(Self::VARIABLE).ok().map(|run| Self::of(&run))
    }

    fn of(run: &str) -> Self {
        let directory = Path::new(BPFFS).join(format!("test-pool-{run}"));
        Self { directory }
    }

    /// Frees all programs and maps.
    ///
    /// # Errors
    /// When a pin cannot be removed.
    pub fn remove(self) -> io::Result<()> {
        mounts::remove_tree(&self.directory)?;
        if filesystem::is_spare(Path::new(BPFFS), &[]) {
            filesystem::unmount_bpffs(Path::new(BPFFS)).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Keeps a data plane that is attached nowhere any more. Those of one `kind` have maps of the same capacities.
    ///
    /// # Errors
    /// When a pin cannot be created.
    pub fn put(&self, kind: &str, loaded: &Loaded) -> io::Result<()> {
        let name = format!("{:020}-{}", super::now_ns(), thread());
        let (new, free) = (self.directory.join(&name), self.directory.join(kind));
        match fs::create_dir(&new) {
            // The run was interrupted, and its recycler is removed.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            created => created?,
        }
        loaded.pin(&new)?;
        fs::create_dir_all(&free)?;
        fs::rename(new, free.join(name))
    }

    /// Gives an instance without pins an emptied data plane, if there is one of this `kind`.
    ///
    /// # Errors
    /// When a map cannot be emptied, or a pin cannot be created.
    pub fn take(&self, kind: &str, bpffs: &Path, instance: &str) -> io::Result<()> {
        let (names, free) = (Names::new(instance), self.directory.join(kind));
        if names.pin_root(bpffs).exists() {
            return Ok(());
        }
        let own = self.directory.join(format!("taken-{}", thread()));
        // The oldest first: the kernel detaches programs a moment after their links are removed.
        let mut spares = list(&free).unwrap_or_default().into_iter();
        if !spares.any(|name| fs::rename(free.join(name), &own).is_ok()) {
            return Ok(());
        }
        let loaded = Loaded::open(&own)?;
        for id in loaded.map_ids(&own)? {
            clear(MapData::from_id(id).map_err(io::Error::other)?)?;
        }
        loaded.pin(&names.pins(bpffs))?;
        mounts::remove_tree(&own)
    }
}

impl Loaded {
    /// Opens the data plane of an instance; `None` unless it has all maps, and programs of this build for them.
    #[must_use]
    pub fn of(bpffs: &Path, instance: &str) -> Option<Self> {
        Self::open(&Names::new(instance).pins(bpffs)).ok()
    }

    fn open(root: &Path) -> io::Result<Self> {
        let (mut pins, mut ids) = (BTreeMap::new(), Vec::new());
        for name in swapped::all() {
            let path = Path::new("maps").join(name);
            if swapped::is_optional(name) && !root.join(&path).exists() {
                continue;
            }
            let map = sys::object_get(&root.join(&path))?;
            if !swapped::is_swapped(name) {
                ids.push(sys::map_info(map.as_fd())?.id);
            }
            pins.insert(path, map);
        }
        let programs = Path::new("programs").join(ProgramCache::name(OBJECT, &ids));
        for name in list(&root.join(&programs))? {
            let path = programs.join(name);
            let program = sys::object_get(&root.join(&path))?;
            pins.insert(path, program);
        }
        Ok(Self(pins))
    }

    fn pin(&self, root: &Path) -> io::Result<()> {
        for (path, object) in &self.0 {
            let path = root.join(path);
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            sys::object_pin(object.as_fd(), &path)?;
        }
        Ok(())
    }

    /// The pinned maps, and the caches and buffers that only programs refer to.
    fn map_ids(&self, root: &Path) -> io::Result<BTreeSet<u32>> {
        let mut ids = BTreeSet::new();
        for (path, object) in &self.0 {
            if path.starts_with("maps") {
                ids.insert(sys::map_info(object.as_fd())?.id);
            } else {
                let used = ProgramInfo::from_pin(root.join(path)).and_then(|it| it.map_ids());
                ids.extend(used.map_err(io::Error::other)?.unwrap_or_default());
            }
        }
        Ok(ids)
    }
}

/// The keys and values of a pinned map that is not per CPU, without the zeros of an array.
///
/// # Errors
/// When the map cannot be listed.
pub fn entries(pin: &Path) -> io::Result<Vec<(Vec<u8>, Vec<u8>)>> {
    let map = MapData::from_pin(pin).map_err(io::Error::other)?;
    let (fd, kind) = (
        map.fd().as_fd(),
        map.info().and_then(|info| info.map_type()),
    );
    let (info, is_array) = (sys::map_info(fd)?, matches!(kind, Ok(MapType::Array)));
    let mut keys = vec![0; (info.key_size * CHUNK) as usize];
    let mut values = vec![0; (info.value_size * CHUNK) as usize];
    let (mut cursor, mut entries) = (None, Vec::new());
    loop {
        let found = sys::lookup_batch(fd, &mut cursor, (&mut keys, &mut values), CHUNK);
        let keys = keys.chunks(info.key_size as usize).take(found.count);
        let chunk = keys.zip(values.chunks(info.value_size as usize));
        let used = chunk.filter(|(_, value)| !is_array || value.iter().any(|byte| *byte != 0));
        entries.extend(used.map(|(key, value)| (key.to_vec(), value.to_vec())));
        match found.result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(entries),
            result => result?,
        }
    }
}

/// Tells this thread from all others on the machine.
fn thread() -> i32 {
    rustix::thread::gettid().as_raw_nonzero().get()
}

fn list(directory: &Path) -> io::Result<BTreeSet<OsString>> {
    let entries = fs::read_dir(directory)?;
    entries.map(|entry| Ok(entry?.file_name())).collect()
}

fn clear(map: MapData) -> io::Result<()> {
    let fd = map.fd().as_fd();
    let info = sys::map_info(fd)?;
    let size = info.value_size as usize;
    let kind = map.info().and_then(|it| it.map_type());
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the programs have no others"
    )]
    match kind.map_err(io::Error::other)? {
        MapType::Hash | MapType::LruHash | MapType::LpmTrie => delete_all(fd, &info),
        // Constants.
        MapType::Array if info.map_flags & READ_ONLY_FOR_PROGRAMS != 0 => Ok(()),
        MapType::Array if info.max_entries > CHUNK => zero_written(fd, &info),
        MapType::Array => zero_all(fd, info.max_entries, size),
        MapType::PerCpuArray => {
            let cpus = aya::util::nr_cpus().map_err(|(_, error)| error)?;
            zero_all(fd, info.max_entries, size.next_multiple_of(8) * cpus)
        }
        MapType::RingBuf => {
            let mut ring = RingBuf::try_from(Map::RingBuf(map)).map_err(io::Error::other)?;
            while ring.next().is_some() {}
            Ok(())
        }
        // Its inner map has a pin, too.
        MapType::ArrayOfMaps => Ok(()),
        // Its entries end with their sockets.
        MapType::SkStorage | MapType::SockMap => Ok(()),
        other => Err(io::Error::other(format!("cannot empty a {other:?}"))),
    }
}

/// `BPF_F_RDONLY_PROG` of linux/bpf.h.
const READ_ONLY_FOR_PROGRAMS: u32 = 1 << 7;

fn delete_all(map: BorrowedFd<'_>, info: &sys::MapInfo) -> io::Result<()> {
    let mut keys = vec![0; (info.key_size * CHUNK) as usize];
    let mut values = vec![0; (info.value_size * CHUNK) as usize];
    loop {
        let found = sys::lookup_batch(map, &mut None, (&mut keys, &mut values), CHUNK);
        let count = u32::try_from(found.count).map_err(io::Error::other)?;
        sys::delete_batch(map, &keys, count).result?;
        match found.result {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            result => result?,
        }
    }
}

/// For the backend tables, whose millions of entries are allocated from the first one on, and never zero once written.
fn zero_written(map: BorrowedFd<'_>, info: &sys::MapInfo) -> io::Result<()> {
    let size = info.value_size as usize;
    let mut value = vec![0; size];
    for end in (CHUNK..info.max_entries).step_by(CHUNK as usize) {
        sys::lookup(map, slice(&[end]), &mut value)?;
        if value.iter().all(|byte| *byte == 0) {
            return zero_all(map, end, size);
        }
    }
    zero_all(map, info.max_entries, size)
}

fn zero_all(map: BorrowedFd<'_>, entries: u32, size: usize) -> io::Result<()> {
    let keys: Vec<u32> = (0..entries).collect();
    sys::update_batch(map, slice(&keys), &vec![0; keys.len() * size], entries).result
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::tests::settings;
    use crate::kernel::bpf::table::Table;
    use crate::kernel::testing::in_node;
    use crate::{Dataplane, Settings};

    #[test]
    fn next_instance_gets_the_same_programs_with_empty_maps() {
        in_node("192.0.2.1/24", |directory| async move {
            let first = settings(&directory);
            let bpffs = first.bpffs.clone();
            let table = |instance: &str, name| {
                let path = Names::new(instance).pins(&bpffs).join("maps").join(name);
                Table::<u32, u32>::new(name, sys::object_get(&path).unwrap()).unwrap()
            };
            let programs =
                |instance: &str| list(&Names::new(instance).pins(&bpffs).join("programs")).unwrap();
            Dataplane::open(first.clone()).await.unwrap().close();
            let entries: Vec<_> = (0..3 * CHUNK + 1).map(|key| (key, 7)).collect();
            for name in ["CURSORS", "PICKS"] {
                table(&first.instance, name).put_all(&entries).unwrap();
            }
            let recycler = Recycler {
                directory: bpffs.join("pool"),
            };
            fs::create_dir(&recycler.directory).unwrap();
            recycler
                .put("kind", &Loaded::of(&bpffs, &first.instance).unwrap())
                .unwrap();

            recycler.take("other", &bpffs, "next").unwrap();
            assert!(Loaded::of(&bpffs, "next").is_none());
            recycler.take("kind", &bpffs, "next").unwrap();
            let (cursors, picks) = (table("next", "CURSORS"), table("next", "PICKS"));
            for (key, _) in &entries {
                assert_eq!(cursors.get(key).unwrap(), None);
                assert_eq!(picks.get(key).unwrap(), Some(0));
            }
            let next = Settings {
                instance: "next".to_owned(),
                ..first.clone()
            };
            Dataplane::open(next).await.unwrap().close();
            assert_eq!(programs("next"), programs(&first.instance));
        });
    }
}
