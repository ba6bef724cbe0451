//! Simulates `needs`: a program works only while it reaches the apps on which it depends.

use super::Context;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_apps::{PathId, Task};
use tepui_core::ids::TaskId;
use tepui_sim::node::NodeIndex;
use tepui_sim::scenario::Behaviour;

#[derive(Debug, Default)]
pub(super) struct Dependencies {
    /// For each app, the hosts of its ready instances, regardless of partitions.
    responding: BTreeMap<PathId, BTreeMap<TaskId, NodeIndex>>,
    /// The instances that need other apps.
    needs: BTreeMap<TaskId, Vec<PathId>>,
    /// The instances that do not reach one of these apps now.
    lacking: BTreeSet<TaskId>,
}

impl Dependencies {
    /// Whether no running instance needs an app.
    pub fn is_empty(&self) -> bool {
        self.needs.is_empty()
    }

    pub fn add(&mut self, instance: &TaskId, behaviour: &Behaviour) {
        let parse = |id: &String| PathId::parse(id).expect("the scenario was checked");
        let needs = Vec::from_iter(behaviour.needed_apps().iter().map(parse));
        if !needs.is_empty() {
            self.needs.insert(instance.clone(), needs);
        }
    }

    pub fn forget(&mut self, instance: &TaskId) {
        self.needs.remove(instance);
        self.lacking.remove(instance);
    }

    pub fn lacks_any(&self, instance: &TaskId) -> bool {
        self.lacking.contains(instance)
    }

    /// The responding instances of `app` that the node `from` reaches.
    pub fn reached(
        &self,
        cx: &Context<'_>,
        from: NodeIndex,
        app: &PathId,
    ) -> impl Iterator<Item = &TaskId> {
        let instances = self.responding.get(app).into_iter().flatten();
        let reached = instances.filter(move |(_, host)| cx.are_linked(from, **host));
        reached.map(|(instance, _)| instance)
    }

    /// Returns whether this is a change.
    pub fn set_responding(
        &mut self,
        app: &PathId,
        instance: &TaskId,
        host: NodeIndex,
        responds: bool,
    ) -> bool {
        let instances = self.responding.entry(app.clone()).or_default();
        if responds {
            instances.insert(instance.clone(), host).is_none()
        } else {
            instances.remove(instance).is_some()
        }
    }

    /// The instances that need `app`.
    pub fn dependants(&self, app: &PathId) -> Vec<TaskId> {
        let needing = self.needs.iter().filter(|(_, needs)| needs.contains(app));
        needing.map(|(instance, _)| instance.clone()).collect()
    }

    /// Returns an app that the instance needs and does not reach, and sets the results of its
    /// agent's checks accordingly. `healthy_from` is when it would otherwise pass them.
    pub fn check(
        &mut self,
        cx: &mut Context<'_>,
        instance: &TaskId,
        host: NodeIndex,
        healthy_from: Duration,
    ) -> Option<PathId> {
        let mut needs = self.needs.get(instance)?.iter();
        let lacked = needs.find(|app| self.reached(cx, host, app).next().is_none());
        let lacked = lacked.cloned();
        let (has_changed, passes_from) = match lacked {
            Some(_) => (self.lacking.insert(instance.clone()), Duration::MAX),
            None => (self.lacking.remove(instance), healthy_from),
        };
        if has_changed {
            // The ids of a pod's containers begin with that of their instance, so they sort next.
            let next = cx.processes().range(instance.clone()..);
            for (_, process) in next.take_while(|(id, _)| Task::instance_of(id) == *instance) {
                cx.pass_checks_from(process, passes_from);
            }
        }
        lacked
    }
}
