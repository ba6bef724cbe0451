//! The causes that the allocator does not report, because it counts held capacity as allocated.

use std::collections::BTreeSet;
use tepui_core::model::ClaimState;
use tepui_page::model::{Amounts, Claim, Cluster};
use tepui_page::text::{ended, resources};
use tepui_page::time::Moment;
use tepui_page::view::{Cause, ClaimDescriber, Remedy, Stops};

/// The most claims that one answer describes.
const CLAIMS_MAX: usize = 5;

/// What a question is about, as far as claims are concerned.
pub struct Subject<'a> {
    pub framework_id: Option<&'a str>,
    pub role: &'a str,
    /// The resources of one task, if known.
    pub wanted: Option<Amounts>,
}

impl Subject<'_> {
    fn has(&self, claim: &Claim) -> bool {
        *claim.role == *self.role && self.framework_id == Some(&*claim.framework_id)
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
pub fn held_for_others(subject: &Subject<'_>, cluster: &Cluster) -> Option<Cause> {
    let mut held = Amounts::ZERO;
    let mut agents = BTreeSet::new();
    for (id, there) in cluster.holds() {
        let mut claims = cluster.claims().iter();
        if claims.any(|claim| subject.has(claim) && claim.agents.contains(id)) {
            continue;
        }
        let mut unused = cluster.agent(id).map_or(Amounts::ZERO, |agent| agent.free);
        unused += cluster.offered_on(id);
        unused += *there;
        if subject
            .wanted
            .is_none_or(|wanted| wanted.without(&unused).is_zero())
        {
            held += *there;
            agents.insert(id);
        }
    }
    if held.is_zero() {
        return None;
    }
    let mut claims = cluster.claims().iter();
    let holder = claims.find(|claim| claim.agents.iter().any(|id| agents.contains(id)));
    // A caller with limited permissions may not see the claim.
    let example = holder.map_or_else(String::new, |claim| format!(", such as {}", claim.name));
    Some(Cause {
        id: String::from("H2"),
        stops: Stops::Some,
        text: format!(
            "Unused capacity ({}) is held for work that waits for more{example}.",
            resources(&held)
        ),
        agents: agents.len(),
        remedies: vec![Remedy {
            text: String::from("Wait until that work has started, or its hold has ended."),
            command: ["offers", "--claims"].map(str::to_owned).into(),
        }],
    })
}
