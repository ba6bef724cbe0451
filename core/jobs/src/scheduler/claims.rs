//! Claims capacity for the runs at the front of the queue.
//!
//! All jobs with a high priority claim, and of the others only the first of each class. If every
//! waiting job claimed, a long queue of small jobs would be served before all later claims of other
//! schedulers.

use super::launch::PATTERNS_PER_STEP_MAX;
use super::queue::{Class, ClassKey};
use super::{Jobs, Step};
use crate::JobName;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::message::scheduler::Call;
use tepui_workload::{Agent, ClaimRank, ClaimTerms, with_other_regions};

/// How many waiting runs may claim at the same time.
const CLAIMING_RUNS_MAX: usize = 32;

/// How many runs may claim if those that the master cannot serve are counted too.
const EXAMINED_RUNS_MAX: usize = 1_000;

/// A job with runs at the front of the queue.
struct Claimant {
    key: Arc<ClassKey>,
    rank: ClaimRank,
    runs: usize,
}

/// The name of a job's claim.
pub(super) fn claim_name(name: &JobName) -> String {
    format!("job {name}")
}

impl Jobs {
    /// Call this after each subscription. Takes the role for claims from the framework, and asks
    /// for the offers of other regions if the master has named its own.
    pub(super) fn prepare_claims(&mut self, step: &mut Step) {
        let Some(info) = &self.config.framework else {
            return;
        };
        if let Some(role) = info.roles.first() {
            self.pool.set_role(role.clone());
        }
        if self.pool.has_region() {
            let mut framework = with_other_regions(info);
            framework.id.clone_from(&self.framework_id);
            // The pool revives the offers at the end of the step, if it needs any.
            step.call(Call::UpdateFramework {
                suppressed_roles: framework.roles.clone(),
                framework: Arc::new(framework),
            });
        }
    }

    /// Makes the claims match the queue. Call this before `Pool::settle`.
    pub(super) fn update_claims(&mut self) {
        if self.config.framework.is_none() || !self.queue.take_change() {
            return;
        }
        let mut claimants: BTreeMap<JobName, Claimant> = BTreeMap::new();
        let mut servable = 0;
        for (ticket, key) in self.queue.front().take(EXAMINED_RUNS_MAX) {
            if servable == CLAIMING_RUNS_MAX {
                break;
            }
            // Such a run must not keep later runs from claiming. It keeps its own claim, so that
            // the master reports when an agent or a quota changes the answer.
            if !self.pool.is_unservable(&claim_name(&ticket.name)) {
                servable += 1;
            }
            let claimant = claimants.entry(ticket.name.clone());
            let claimant = claimant.or_insert_with(|| Claimant {
                key: Arc::clone(key),
                rank: ticket.rank(),
                runs: 0,
            });
            claimant.runs += 1;
        }
        for name in core::mem::take(&mut self.queue.claiming)
            .into_values()
            .flatten()
        {
            if !claimants.contains_key(&name) {
                self.pool.withdraw(&claim_name(&name));
            }
        }
        let mut patterns = 0;
        for (name, claimant) in claimants {
            let Some(class) = self.queue.class_mut(&claimant.key) else {
                continue;
            };
            if class.census.is_none() && patterns < PATTERNS_PER_STEP_MAX {
                patterns += class.compile(&claimant.key);
            }
            self.claim(&name, &claimant);
            let claiming = self.queue.claiming.entry(claimant.key);
            claiming.or_default().push(name);
        }
    }

    fn claim(&mut self, name: &JobName, claimant: &Claimant) {
        let Some(Class {
            needs,
            census: Some(census),
            ..
        }) = self.queue.class_mut(&claimant.key)
        else {
            // Continue with the patterns in the next step.
            return self.queue.note_change();
        };
        let owner = claimant.key.owner.as_ref();
        let status = owner.and_then(|name| self.table.get(name));
        let runs = status.into_iter().flat_map(|status| status.runs());
        let counted: Vec<&Agent> = runs.filter_map(|run| run.counted_agent.as_ref()).collect();
        counted.iter().for_each(|agent| census.add(agent));
        let terms = ClaimTerms::new(&claim_name(name), claimant.rank);
        self.pool.claim(terms, needs, claimant.runs, census);
        counted.iter().for_each(|agent| census.remove(agent));
    }

    /// Keeps runs that are further back in the queue from the capacity that is held for this class.
    pub(super) fn keep_held(&mut self, key: &ClassKey) {
        for name in self.queue.claiming.get(key).into_iter().flatten() {
            self.pool.keep_held(&claim_name(name));
        }
    }
}
