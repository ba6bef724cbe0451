//! Stops the random orders at a set time, and later gives one chosen order. In between, the
//! prediction test asks the tools under test what that order will do.

use super::rescuable::{Input, Rescuable};
use super::{Context, Settings, SimulatedOperator, apps, observe};
use crate::operator::model::{HostRow, Order, Overview, Steering};
use std::any::Any;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::TaskId;
use tepui_services::{PathId, Phase, Request, Services};
use tepui_sim::framework::Schedulers;

pub use super::apps::{definition, is_broken};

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
        let settings = Settings {
            script: Some(self),
            ..Settings::default()
        };
        Schedulers::new().with_configured::<SimulatedOperator>("operator", settings)
    }
}

/// Extracts the app scheduler from a leader's type-erased logic. `None` if the logic is not the one
/// that this operator uses.
#[must_use]
pub fn services_of(logic: &dyn Any) -> Option<&Services> {
    logic.downcast_ref::<Rescuable>()?.services()
}

/// Builds the operator's view of the cluster.
#[must_use]
pub fn overview(leader: &Services, hosts: &[HostRow]) -> Overview {
    observe::overview(leader, hosts)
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
}

impl SimulatedOperator {
    /// Performs the steps of the script that are due. Returns whether the script has stopped the
    /// operator's random orders.
    pub(super) fn follow_script(
        &mut self,
        cx: &mut Context<'_>,
        leader: &Services,
        overview: &Overview,
    ) -> bool {
        let now = cx.now();
        let Some(mut scripted) = self.scripted.take_if(|one| now >= one.script.until) else {
            return false;
        };
        self.store_for_export(cx, &mut scripted);
        let moving = leader.moving_tasks();
        if moving != scripted.moving
            && let Some(term) = cx.term()
        {
            cx.request_in(term, Input::Request(Request::StoreMoves));
            scripted.moving = moving;
        }
        if let Some((_, order)) = scripted.script.last.take_if(|(at, _)| now >= *at) {
            let workload = match &order {
                Order::Deploy { build, .. } => Some(build.workload),
                Order::Scale { workload, .. } | Order::Restart(workload) => Some(*workload),
                _ => None,
            };
            scripted.changed.extend(workload.map(apps::path));
            self.give(cx, order, overview);
        } else if let Some(now) = cx.leader_now() {
            for id in &scripted.changed {
                let phase = leader.rollout(now, id).map(|rollout| rollout.phase);
                if phase == Some(Phase::AwaitingPromotion)
                    && let Some(deployment) = leader.app(id).and_then(|view| view.deployment)
                {
                    let order = Order::Steer(deployment.to_string(), Steering::Promote);
                    self.give(cx, order, overview);
                }
            }
        }
        self.scripted = Some(scripted);
        true
    }

    /// Stores the state that an export needs, as the driver of a real scheduler does.
    fn store_for_export(&self, cx: &mut Context<'_>, scripted: &mut Scripted) {
        let Some(term) = cx.term() else {
            return;
        };
        let missing = self.unmounted.keys().map(|volume| volume.as_str().into());
        let current = (term, BTreeSet::from_iter(missing));
        if scripted.stored.as_ref() != Some(&current) {
            let missing = Request::StoreMissingVolumes(current.1.clone());
            cx.request_in(term, Input::Request(Request::StoreSettings));
            cx.request_in(term, Input::Request(missing));
            scripted.stored = Some(current);
        }
    }
}
