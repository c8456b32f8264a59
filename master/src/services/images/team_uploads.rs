//! Bounds the uploads of projects' members: those in progress, and those that wait on a node for their job.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Mutex,
};

use muster_core::access::Project;
use muster_host::lock;
use tonic::Status;
use uuid::Uuid;

/// Of all projects together, which leaves the admins some.
const RUNNING_MAX: usize = 12;
/// The finished uploads that a project keeps. No quota counts them.
const WAITING_MAX: usize = 2;

#[derive(Default)]
struct State {
    /// The projects that are uploading. Each has one upload at a time.
    running: BTreeSet<Uuid>,
    /// By project, from the oldest.
    waiting: BTreeMap<Uuid, VecDeque<Uuid>>,
}

#[derive(Default)]
pub(crate) struct TeamUploads(Mutex<State>);

/// A project's upload in progress.
pub(super) struct Turn<'a> {
    all: &'a TeamUploads,
    project: Uuid,
}

impl TeamUploads {
    pub(super) fn begin(&self, project: &Project) -> Result<Turn<'_>, Status> {
        let running = &mut lock(&self.0).running;
        if running.len() >= RUNNING_MAX {
            return Err(Status::resource_exhausted("too many uploads are in progress; try again later"));
        }
        if !running.insert(project.uuid) {
            return Err(Status::resource_exhausted(format!(
                "project {} is uploading another image; try again later",
                project.name
            )));
        }
        Ok(Turn { all: self, project: project.uuid })
    }

    pub(super) fn project_of(&self, upload: Uuid) -> Option<Uuid> {
        lock(&self.0)
            .waiting
            .iter()
            .find(|(_, uploads)| uploads.contains(&upload))
            .map(|(project, _)| *project)
    }
}

impl Turn<'_> {
    /// Records the finished upload, and returns an older one that must be deleted, if it still exists.
    pub(super) fn finish(self, upload: Uuid) -> Option<Uuid> {
        let mut state = lock(&self.all.0);
        let waiting = state.waiting.entry(self.project).or_default();
        waiting.push_back(upload);
        if waiting.len() > WAITING_MAX { waiting.pop_front() } else { None }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        lock(&self.all.0).running.remove(&self.project);
    }
}
