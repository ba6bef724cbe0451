//! Compares the leader with the scheduler that would succeed it now.

use super::groups::Experiment;
use super::{Context, Verdict};
use crate::successor;
use std::time::Duration;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Replicated;
use tepui_core::time::Now;
use tepui_services::{Config, PathId, Services};

/// A back-off is stored in wall time, and the leader's monotonic clock may drift from that.
const DRIFT_MAX: Duration = Duration::from_millis(100);

/// `is_clock_right` tells that no leader's wall clock was ever set.
pub(super) fn check(
    cx: &mut Context<'_>,
    config: &Config,
    is_clock_right: bool,
    rng: &mut Rng,
) -> Verdict {
    let (Some(live), Some(now), Some(entries)) =
        (cx.leader(), cx.leader_now(), successor::entries(cx))
    else {
        return Ok(());
    };
    cx.probe("services.successor-compared");
    let continues = |found| ("services.a-new-leader-continues", found);
    let next = successor::restore(config, now, &entries).map_err(continues)?;
    successor::compare_services(live, &next, now).map_err(continues)?;
    if live.deadline().is_some_and(|at| at <= now.mono) {
        return Ok(());
    }
    let mut next = Experiment {
        services: next,
        entries,
        config,
        now,
    };
    // The queue and the rollouts are computed in the first step.
    next.step(|services, step| services.on_tick(now, step));
    compare_waits(live, &next.services, now, is_clock_right).map_err(continues)?;
    if rng.chance(1, 12) {
        let purpose = |found| ("services.requests-achieve-their-purpose", found);
        next.change_groups(rng).map_err(purpose)?;
    }
    Ok(())
}

fn compare_waits(
    live: &Services,
    next: &Services,
    now: Now,
    is_clock_right: bool,
) -> Result<(), String> {
    for view in live.apps(&PathId::root()) {
        let id = &view.definition.app.id;
        if is_clock_right
            && let Some(one) = live.queue_entry(now, id)
            && let Some(other) = next.queue_entry(now, id)
            && one.delay_left.abs_diff(other.delay_left) > DRIFT_MAX
        {
            let (one, other) = (one.delay_left, other.delay_left);
            return Err(format!(
                "{id} is delayed for {one:?}, and after a failover for {other:?}"
            ));
        }
        // Moves are not stored, and a canary that must move does not count.
        let is_moving = view.tasks.values().any(|task| task.is_evacuating);
        if !is_moving
            && let Some(one) = live.rollout(now, id)
            && let Some(other) = next.rollout(now, id)
            && (one.phase, one.canaries) != (other.phase, other.canaries)
        {
            return Err(format!("{id} has {one:?}, and after a failover {other:?}"));
        }
    }
    Ok(())
}
