//! A node: it follows its assignment as `workloads::worker` and `cluster_node::volumes` do, with the real store of volumes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use control::{
    Assignment, Facts, MoveProgress, MoveState, Node, Service, Slot, Task, TaskState, TaskStatus,
    Volume, VolumeEvent, VolumeFiles, VolumeReport, is_shared_device, passes_on, unnamed_volume,
};
use model::Id;
use model::spec::Source;
use runtime::{CopyState, VolumeSettings, Volumes};
use simulation::operators::{Rows, Start};

/// The volume that the image declares.
pub(crate) const DATA: &str = "/data/db";

/// The program of tasks that run without touching their files.
pub(crate) const SIDECAR: &str = "sidecar";

pub(crate) struct Machine {
    pub(crate) node: Option<Id>,
    pub(crate) store: Volumes,
    /// The volumes of its running tasks.
    pub(crate) running: BTreeMap<Id, String>,
    statuses: BTreeMap<Id, TaskStatus>,
    place: usize,
}

impl Machine {
    pub(crate) fn new(directory: &Path, place: usize) -> Self {
        Self {
            node: None,
            store: Volumes::new(&directory.join(place.to_string())),
            running: BTreeMap::new(),
            statuses: BTreeMap::new(),
            place,
        }
    }

    pub(crate) fn leave(&mut self) -> Id {
        self.running.clear();
        self.statuses.clear();
        self.node.take().unwrap()
    }

    /// Ends the tasks that have a volume.
    pub(crate) fn kill(&mut self, volume: &str) {
        for (task, _) in self.running.extract_if(.., |_, it| it == volume) {
            self.statuses.get_mut(&task).unwrap().state = TaskState::Failed;
        }
    }

    /// Takes a step with each task, and returns all statuses. `others` are the volumes in use on all nodes.
    pub(crate) fn work(
        &mut self,
        assignment: &Assignment,
        others: &[String],
        starts: &mut Vec<Start>,
    ) -> BTreeMap<Id, TaskStatus> {
        self.statuses
            .retain(|id, _| assignment.get::<Task>(*id).is_some());
        self.running.retain(|id, _| self.statuses.contains_key(id));
        for task in assignment.tasks() {
            let mut status = self
                .statuses
                .remove(&task.id)
                .unwrap_or_else(|| task.status.clone());
            let may_start = task.desired == TaskState::Running && assignment.may_start(task.id);
            let state = status.state;
            if !state.has_ended() && task.desired > TaskState::Running {
                status.state = TaskState::Shutdown;
            } else if state == TaskState::Assigned {
                status.state = TaskState::Ready;
            } else if state == TaskState::Ready && may_start {
                status.state = TaskState::Starting;
            } else if state == TaskState::Starting && task.spec.process.command == [SIDECAR] {
                status.state = TaskState::Running;
            } else if state == TaskState::Starting {
                status.state = TaskState::Rejected;
                if let Some((volume, start)) = self.launch(assignment, task, &mut status) {
                    let is_second = others.contains(&volume);
                    starts.push(Start { is_second, ..start });
                    self.running.insert(task.id, volume);
                    status.state = TaskState::Running;
                }
            }
            if status.state.has_ended() {
                self.running.remove(&task.id);
            }
            self.statuses.insert(task.id, status);
        }
        self.statuses.clone()
    }

    /// Returns the task's volume, to which it has written; `None` if the node lacks the valid copy.
    fn launch(
        &self,
        assignment: &Assignment,
        task: &Task,
        status: &mut TaskStatus,
    ) -> Option<(String, Start)> {
        let service = assignment.get::<Service>(task.service)?;
        let node = assignment.all::<Node>().next()?;
        let process = Facts {
            task,
            service,
            node,
        }
        .fill_process(&task.spec.process)
        .unwrap();
        let mount = process.container.unwrap().mounts.pop().map(|it| it.source);
        let (name, settings) = if let Some(Source::Volume {
            name,
            options,
            labels,
            ..
        }) = mount
        {
            (name.unwrap(), VolumeSettings { options, labels })
        } else {
            let is_passed = passes_on(&service.spec);
            status.unnamed_volumes.push(DATA.to_owned());
            let holder = if is_passed {
                service.volume_holder()
            } else {
                task.id
            };
            (
                unnamed_volume(service.spec.name.as_str(), holder, DATA),
                VolumeSettings::default(),
            )
        };
        let used = assignment
            .all::<Volume>()
            .filter(|it| it.users.contains_key(&task.id));
        for volume in used.filter(|it| it.owner.is_some()) {
            self.open(volume)?;
        }
        if self.store.find(&name).is_err() {
            self.store.create(&name, &settings).unwrap();
        }
        let file = self.files(&name)?.join("rows");
        let rows = fs::read_to_string(&file).unwrap_or_default();
        fs::write(&file, format!("{rows}{}\n", task.id)).unwrap();
        let Slot::Number(slot) = task.slot else {
            return None;
        };
        let start = Start {
            task: task.id.to_string(),
            service: service.spec.name.to_string(),
            slot,
            node: self.place,
            release: process.hostname?.parse().ok()?,
            seen: rows.lines().map(str::to_owned).collect(),
            is_second: false,
        };
        Some((name, start))
    }

    fn open(&self, volume: &Volume) -> Option<()> {
        let is_marked = volume.files == VolumeFiles::Marked;
        self.store
            .open(&volume.name, (volume.id, volume.copy), is_marked)
            .ok()
    }

    /// The directory of a volume, or its device.
    fn files(&self, name: &str) -> Option<PathBuf> {
        let volume = self.store.find(name).ok()?;
        let device = volume.settings.options.get("device").map(PathBuf::from);
        let directory = device.unwrap_or(volume.directory);
        fs::create_dir_all(&directory).unwrap();
        Some(directory)
    }

    pub(crate) fn rows(&self, name: &str) -> Option<Rows> {
        let rows = fs::read_to_string(self.files(name)?.join("rows")).unwrap_or_default();
        Some(rows.lines().map(str::to_owned).collect())
    }

    /// Returns whether it has existed, and was not in use.
    pub(crate) fn remove(&self, name: &str) -> bool {
        let users = self.running.iter().filter(|(_, it)| *it == name);
        let users = || Ok(users.map(|(task, _)| task.to_string()).collect());
        self.store.remove(name, users).is_ok()
    }

    /// Marks the volumes that it owns, fetches those that move here, and returns its reports.
    pub(crate) fn keep(&self, assignment: &Assignment, machines: &[Self]) -> Vec<VolumeReport> {
        let mut reports = Vec::new();
        let mut report = |(volume, copy), event: Option<VolumeEvent>| {
            reports.extend(event.map(|event| VolumeReport {
                volume,
                copy,
                event,
            }));
        };
        let mut owned = Vec::new();
        for volume in assignment.all::<Volume>() {
            if volume.owner == self.node {
                owned.push(&volume.name);
                report((volume.id, volume.copy), self.mark(volume));
            }
            if let Some(moving) = volume.moving.as_ref().filter(|it| Some(it.to) == self.node) {
                let source = machines.iter().find(|it| it.node == volume.owner);
                report(
                    (volume.id, moving.id),
                    source.and_then(|it| self.pull(volume, it)),
                );
            }
        }
        for (name, marker) in self.store.markers() {
            match marker.state {
                _ if owned.contains(&&name) => {}
                CopyState::Valid => {
                    report((marker.copy, marker.copy), Some(VolumeEvent::Found(name)))
                }
                CopyState::Sent | CopyState::Removed => self.store.disown(&name).unwrap(),
            }
        }
        for name in self.store.outdated_copies() {
            self.remove(&name);
        }
        reports
    }

    fn mark(&self, volume: &Volume) -> Option<VolumeEvent> {
        self.open(volume)?;
        let marker = self
            .store
            .marker(&volume.name)
            .filter(|it| it.copy == volume.copy);
        let state = marker.map(|it| it.state);
        if state == Some(CopyState::Removed) {
            return Some(VolumeEvent::Removed);
        }
        let settings = self.store.find(&volume.name).ok()?.settings;
        if is_shared_device(&settings.options, &settings.labels) {
            return Some(VolumeEvent::Mounted);
        }
        if state.is_none() || state == Some(CopyState::Sent) && volume.moving.is_none() {
            self.store
                .mark(&volume.name, volume.copy, CopyState::Valid)
                .unwrap();
        }
        (volume.files != VolumeFiles::Marked).then_some(VolumeEvent::Marked)
    }

    fn pull(&self, volume: &Volume, source: &Self) -> Option<VolumeEvent> {
        let moving = volume.moving.as_ref()?;
        let found = source.store.find(&volume.name).ok();
        match (moving.state, found) {
            (_, Some(it)) if !it.settings.options.is_empty() => {
                Some(VolumeEvent::Failed("a device".to_owned()))
            }
            (MoveState::Copying, _) => Some(VolumeEvent::Copied(MoveProgress::default())),
            (MoveState::Verifying, Some(found)) => {
                let staging = self.store.incoming((volume.id, moving.id));
                source
                    .store
                    .mark(&volume.name, volume.copy, CopyState::Sent)
                    .unwrap();
                staging.create(&found.settings).unwrap();
                let rows = fs::read(found.directory.join("rows")).unwrap_or_default();
                fs::write(staging.data().join("rows"), rows).unwrap();
                staging.complete(moving.id).unwrap();
                Some(VolumeEvent::Verified)
            }
            (MoveState::Verifying, None) => Some(VolumeEvent::Verified),
            (MoveState::Copied | MoveState::Stopping | MoveState::Verified, _) => None,
        }
    }
}
