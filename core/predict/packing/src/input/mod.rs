//! Reads a cluster from a master's responses, and the shapes of tasks from text.

mod calls;
mod export;
mod live;
mod pages;
pub mod size;
mod state;
pub mod texts;
mod wanted;

pub use export::{AppRules, Exported, read_export};
pub use live::{Ask, read_master};
pub use state::{APPLICATION_LABEL, COST_LABEL, MODEL_ATTRIBUTE, Pages};
pub use wanted::Wanted;

use crate::cluster::Snapshot;
use alloc::borrow::ToOwned;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

/// The text under which [`Unmodelled`] lists the tasks of apps whose definition is not in the
/// input.
pub const UNKNOWN_RULES: &str = "the unknown constraints, ports and volumes of apps";

/// The placement rules in the input that the planner does not model. Maps each rule to the number
/// of affected tasks of each application.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Unmodelled(pub BTreeMap<String, BTreeMap<String, usize>>);

impl Unmodelled {
    /// Records that `tasks` more tasks of `application` have the unmodelled rule `rule`.
    pub fn add(&mut self, rule: &str, application: &str, tasks: usize) {
        let applications = self.0.entry(rule.to_owned()).or_default();
        *applications.entry(application.to_owned()).or_default() += tasks;
    }

    /// Undoes [`Self::add`] for all tasks of an application.
    pub fn remove(&mut self, rule: &str, application: &str) {
        if let Some(applications) = self.0.get_mut(rule) {
            applications.remove(application);
            if applications.is_empty() {
                self.0.remove(rule);
            }
        }
    }
}

/// A cluster as its master describes it.
#[derive(Debug, Default)]
pub struct ClusterState {
    /// The machines, and the tasks that run on them.
    pub snapshot: Snapshot,
    /// Why an answer may be wrong.
    pub warnings: Vec<String>,
    /// Whether the responses show resources as used, but do not list the tasks that use them. Only
    /// the free amounts are known then.
    pub lacks_tasks: bool,
    /// The placement rules that the snapshot lacks.
    pub unmodelled: Unmodelled,
    /// The export, which includes the placement rules of the apps. `None` if the cluster was read
    /// from the master's pages.
    pub export: Option<Exported>,
}

impl ClusterState {
    /// Records that the placement rules of the running apps are unknown, because endpoints such as
    /// `/state` do not include them.
    pub fn note_unknown_apps(&mut self) {
        for task in self.snapshot.tasks() {
            if tepui_formats::TaskIdParts::is_of_app(&task.name) {
                self.unmodelled.add(UNKNOWN_RULES, &task.application, 1);
            }
        }
    }
}
