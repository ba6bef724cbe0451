//! Apps that may be restarted during an outage, because they fail their health checks while a
//! dependency has no instance.

use crate::orders::Question;
use crate::outage::replaced;
use crate::{Capacity, Name, Outage};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// The restarts of more apps than this are not simulated.
const RESTARTING_MAX: usize = 200;

impl Capacity<'_> {
    /// The indices of these apps. `lost` maps the index of each app to its lost instances.
    pub(crate) fn restarting_dependents(&self, lost: &BTreeMap<usize, Vec<usize>>) -> Vec<usize> {
        let all = lost.iter();
        let stopped = all.filter(|(app, own)| own.len() == self.apps[**app].instances.len());
        let mut dependents = self.dependents_of(stopped.map(|(app, _)| *app));
        dependents.retain(|app| {
            let mut tasks = self.apps[*app].instances.iter().map(|one| &one.task);
            tasks.any(|task| !task.definition.app.health_checks.is_empty())
        });
        dependents
    }

    /// Names one of the `restarting` apps if their restarts can change the answer to a question
    /// that fits without them.
    pub(crate) fn risky_restart(
        &self,
        mut question: Question<'_>,
        restarting: &[usize],
    ) -> Option<Name> {
        if let Some(app) = restarting.get(RESTARTING_MAX) {
            return Some(self.apps[*app].name.clone());
        }
        let mut moving = None;
        for work in restarting.iter().map(|app| &self.apps[*app]) {
            // An instance gets back its own capacity only on an agent that takes new tasks.
            let mut hosts = work.instances.iter().map(|one| &self.agents.all[one.agent]);
            if hosts.any(|host| !host.is_open || host.excludes_claims) {
                return Some(work.name.clone());
            }
            let is_left = |index: &usize| question.available.is_open(work.instances[*index].agent);
            let left = Vec::from_iter((0..work.instances.len()).filter(is_left));
            if work.is_tied_to_agents() || left.is_empty() {
                continue;
            }
            moving.get_or_insert(&work.name);
            // The question already has the app's lost instances, with their goal.
            let mut rival = replaced(work, &left, Outage::Loss);
            rival.goal = None;
            question.subjects.push(rival);
            for one in left.iter().map(|index| &work.instances[*index]) {
                if let Some(used) = self.agents.used_by(&work.framework_id, &one.task.id) {
                    question.available.release(one.agent, used);
                }
            }
        }
        let name = moving?;
        (!self.decide(question).fits()).then(|| name.clone())
    }
}
