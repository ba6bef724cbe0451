//! The causes that the allocator does not report, because it counts held capacity as allocated.

use tepui_api::model::{Amounts, Claim, Cluster};
use tepui_api::text::ended;
use tepui_api::time::Moment;
use tepui_api::view::{Cause, ClaimDescriber, Stops};
use tepui_core::model::ClaimState;

/// The most claims that one answer describes.
const CLAIMS_MAX: usize = 5;

/// What a question is about, as far as claims are concerned.
pub struct Subject<'a> {
    pub framework_id: Option<&'a str>,
    pub role: &'a str,
    /// The resources of one task, if known.
    pub wanted: Option<Amounts>,
    /// Whether the question is about the framework, and not about one more task. A task cannot use
    /// what is held for the framework's other work.
    pub is_whole: bool,
}

impl Subject<'_> {
    fn has(&self, claim: &Claim) -> bool {
        self.is_whole
            && *claim.role == *self.role
            && self.framework_id == Some(&*claim.framework_id)
    }
}

/// What the leader does for the subject's own claims.
pub fn own(subject: &Subject<'_>, cluster: &Cluster, now: Moment) -> Vec<Cause> {
    let describer = ClaimDescriber::new(cluster, now);
    let all = cluster.claims().iter();
    let own = all.filter(|claim| subject.has(claim) && claim.state != ClaimState::Pending);
    let causes = own.take(CLAIMS_MAX).map(|claim| {
        let row = describer.row(claim);
        Cause {
            id: String::from("H1"),
            stops: Stops::Some,
            text: ended(&row.text),
            agents: claim.agents.len(),
            remedies: row.remedies,
        }
    });
    causes.collect()
}

/// The cause for capacity that would suffice, but is held for the claims of others.
pub fn held_for_others(subject: &Subject<'_>, cluster: &Cluster, now: Moment) -> Option<Cause> {
    let describer = ClaimDescriber::new(cluster, now);
    let cause = describer.held_for_others(subject.wanted, &|claim| subject.has(claim))?;
    Some(Cause {
        text: ended(&cause.text),
        ..cause
    })
}
