//! Converts claims to the web UI's model.

use super::{Interner, amounts, moment};
use std::collections::HashMap;
use std::sync::Arc;
use tepui_api::model::{Amounts, Claim, Victim};
use tepui_core::resources::Quantities;
use tepui_core_master::leading::ClaimView;

/// Converts one claim.
pub fn claim(view: &ClaimView, strings: &mut Interner) -> Claim {
    let mut held = Amounts::ZERO;
    let mut agents = Vec::new();
    for hold in &view.status.holds {
        held += of_quantities(&hold.held);
        agents.push(strings.share(hold.agent_id.as_str()));
    }
    let victims = view.victims.iter().map(|victim| Victim {
        framework_id: Arc::from(victim.framework_id.as_str()),
        task_id: Arc::from(victim.task_id.as_str()),
    });
    Claim {
        name: Arc::from(view.claim.name.as_str()),
        framework_id: strings.share(view.framework_id.as_str()),
        role: strings.share(view.claim.role.as_str()),
        resources: of_quantities(&view.claim.amounts),
        count: view.claim.count,
        together: view.claim.together,
        state: view.status.state,
        since: moment(view.since),
        until: view.status.until.map(moment),
        held,
        agents,
        victims: victims.collect(),
        victim_count: view.status.victims,
        waits_for_guarantees: view.status.waits_for_guarantees,
    }
}

/// The capacity that is held and not in an offer, by agent.
pub fn held_on(views: &[ClaimView], strings: &mut Interner) -> HashMap<Arc<str>, Amounts> {
    let mut held_on: HashMap<Arc<str>, Amounts> = HashMap::new();
    for (agent_id, resources) in views.iter().flat_map(|view| &view.held) {
        *held_on.entry(strings.share(agent_id.as_str())).or_default() += amounts(resources);
    }
    held_on
}

/// The amounts of the standard resources in `quantities`.
#[must_use]
pub fn of_quantities(quantities: &Quantities) -> Amounts {
    Amounts {
        cpus: quantities.milli("cpus"),
        gpus: quantities.milli("gpus"),
        mem: quantities.milli("mem"),
        disk: quantities.milli("disk"),
    }
}
