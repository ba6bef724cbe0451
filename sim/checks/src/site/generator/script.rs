//! Stops the random orders at a set time, and later gives one chosen order. In between, the
//! prediction test asks the tools under test what that order will do.

use super::apps;
use super::features::{Preset, Settings};
use crate::operator::model::{Order, Steering};
use crate::site::driver::watched::{Call, Watched};
use crate::site::{Context, Simulated, Site};
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{PathId, Phase, Request, Services};
use tepui_core::ids::TaskId;
use tepui_sim::framework::Schedulers;

/// A script that replaces the operator's usual final phase of repairs and cleanup.
#[derive(Clone, Debug)]
pub struct Script {
    /// The time at which the simulated operator stops giving random orders.
    pub until: Duration,
    /// The final order, and when it is given. The operator then promotes any canaries of the apps
    /// that the order changes.
    pub last: Option<(Duration, Order)>,
}

impl Script {
    /// The schedulers for a scenario with the replicated logic `operator`.
    #[must_use]
    pub fn schedulers(self) -> Schedulers {
        let settings = Settings::with_script(self);
        Schedulers::new()
            .with_configured::<Simulated<{ Preset::Operator as usize }>>("operator", settings)
    }
}

/// Extracts the app scheduler from a leader's type-erased logic. `None` if the logic is not the one
/// that this operator uses.
#[must_use]
pub fn services_of(logic: &dyn Any) -> Option<&Services> {
    logic.downcast_ref::<Watched>()?.services()
}

/// The progress of a [`Script`].
#[derive(Debug)]
pub(super) struct Scripted {
    script: Script,
    /// The apps that the final order changes. Empty until that order is given.
    changed: Vec<PathId>,
    /// The term in which the scheduler's settings were stored, and the missing volumes that were
    /// stored in that term.
    stored: Option<(u64, BTreeSet<Arc<str>>)>,
    /// The tasks that the scheduler was moving when the script last asked it to store its moves
    /// (`Request::StoreMoves`). The request is repeated only when this set changes.
    moving: BTreeSet<TaskId>,
}

impl Scripted {
    pub fn new(script: &Script) -> Scripted {
        Scripted {
            script: script.clone(),
            changed: Vec::new(),
            stored: None,
            moving: BTreeSet::new(),
        }
    }

    /// Whether the script has stopped the operator's random orders.
    pub fn has_begun(&self, now: Duration) -> bool {
        now >= self.script.until
    }
}

impl Site {
    /// Performs the steps of the script that are due.
    pub(super) fn follow_script(&mut self, cx: &mut Context<'_>, leader: &Services) {
        let now = cx.now();
        let is_waiting = self.is_waiting();
        let is_due = |one: &mut Scripted| one.has_begun(now) && !is_waiting;
        let Some(mut scripted) = self.generator.scripted.take_if(is_due) else {
            return;
        };
        self.store_for_export(cx, &mut scripted);
        let moving = leader.moving_tasks();
        if moving != scripted.moving
            && let Some(term) = cx.term()
        {
            cx.request_in(term, Call::of(Request::StoreMoves));
            scripted.moving = moving;
        }
        if let Some((_, order)) = scripted.script.last.take_if(|(at, _)| now >= *at) {
            let workload = match &order {
                Order::Deploy { build, .. } => Some(build.workload),
                Order::Scale { workload, .. } | Order::Restart(workload) => Some(*workload),
                _ => None,
            };
            scripted.changed.extend(workload.map(apps::path));
            self.give(cx, order);
        } else if let Some(now) = cx.leader_now() {
            for id in &scripted.changed {
                let phase = leader.rollout(now, id).map(|rollout| rollout.phase);
                if phase == Some(Phase::AwaitingPromotion)
                    && let Some(deployment) = leader.app(id).and_then(|view| view.deployment)
                {
                    let order = Order::Steer(deployment.to_string(), Steering::Promote);
                    self.give(cx, order);
                }
            }
        }
        self.generator.scripted = Some(scripted);
    }

    /// Stores the state that an export needs, as the driver of a real scheduler does.
    fn store_for_export(&self, cx: &mut Context<'_>, scripted: &mut Scripted) {
        let Some(term) = cx.term() else {
            return;
        };
        let current = (term, self.hosts.missing_keys());
        if scripted.stored.as_ref() != Some(&current) {
            let missing = Request::StoreMissingVolumes(current.1.clone());
            cx.request_in(term, Call::of(Request::StoreSettings));
            cx.request_in(term, Call::of(missing));
            scripted.stored = Some(current);
        }
    }
}
