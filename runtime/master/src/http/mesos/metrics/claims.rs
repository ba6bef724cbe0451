//! Metrics about work that waits with a claim, and about what the leader does for it.

use tepui_core::model::ClaimState;
use tepui_core::time::Now;
use tepui_core_master::leading::{ClaimView, Leading};
use tepui_process::http::metrics::amount;

#[derive(Default)]
pub(super) struct ClaimMetrics {
    claims: Vec<ClaimView>,
    preemptions: u64,
    hoarders: usize,
}

impl ClaimMetrics {
    pub(super) fn read(leading: &Leading, now: Now) -> ClaimMetrics {
        ClaimMetrics {
            claims: leading.claims(now),
            preemptions: leading.preemptions(),
            hoarders: leading.hoarders(now).len(),
        }
    }

    /// The amount of a resource that is held, and is not in an offer.
    pub(super) fn held(&self, name: &str) -> f64 {
        let all = self.claims.iter().flat_map(|view| &view.held);
        all.fold(0.0, |sum, (_, held)| sum + amount(held, name, false))
    }

    /// How much of a resource is claimed and not yet gathered. Claims that more agents of the same
    /// kinds would not help are left out, so that an autoscaler can follow this value.
    fn unmet(&self, name: &str) -> f64 {
        let mut sum = 0.0;
        for view in &self.claims {
            if matches!(
                view.status.state,
                ClaimState::OverQuota | ClaimState::Impossible | ClaimState::Denied
            ) {
                continue;
            }
            let wanted = view
                .claim
                .amounts
                .milli(name)
                .saturating_mul(view.claim.count.into());
            let held: i64 = view
                .status
                .holds
                .iter()
                .map(|hold| hold.held.milli(name))
                .sum();
            sum += (wanted - held).max(0) as f64;
        }
        sum / 1e3
    }

    pub(super) fn collect(&self, add: &mut impl FnMut(&str, f64)) {
        for &state in ClaimState::ALL {
            let same = self.claims.iter().filter(|view| view.status.state == state);
            add(
                &format!("master/claims_{}", state.name()),
                same.count() as f64,
            );
        }
        for name in ["cpus", "disk", "gpus", "mem"] {
            add(&format!("master/{name}_held"), self.held(name));
            add(&format!("master/{name}_unmet"), self.unmet(name));
        }
        add("master/tasks_preempted", self.preemptions as f64);
        add("master/frameworks_hoarding", self.hoarders as f64);
    }
}
