//! What keeps capacity from waiting work: claims, and frameworks that do not answer their offers.

use super::conditions::LISTED;
use super::notes::{CLAIM_IMPOSSIBLE, CLAIM_WAITS, OFFERS_HOARDED};
use super::{Fault, Finder};
use crate::link;
use crate::model::{Amounts, Claim, Cluster, FrameworkState, Offer};
use crate::query::start;
use crate::text::{command, counted, resources};
use crate::time::{MINUTE, Moment};
use crate::view::ClaimDescriber;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use tepui_core::model::ClaimState;
use tepui_core::settings::HOARDING_AFTER;

/// The id of the condition for offers that are older than [`PROBLEM_AFTER`].
pub const OFFERS_HELD: &str = "offers_held";

/// The age at which an unanswered offer is a problem instead of a note, in milliseconds.
const PROBLEM_AFTER: u64 = MINUTE;

/// How long after its last offer a framework whose offers time out is still reported.
const TIMEOUT_REPORTED_FOR: u64 = 2 * MINUTE;

/// The notes about hoarded offers and about claims.
#[must_use]
pub fn notes(cluster: &Cluster, now: Moment) -> Vec<Fault> {
    let mut notes = hoarders(cluster, now);
    let describer = ClaimDescriber::new(cluster, now);
    for id in [CLAIM_IMPOSSIBLE, CLAIM_WAITS] {
        let all = cluster.claims().iter();
        let mut claims: Vec<&Claim> = all.filter(|claim| note_of(claim) == Some(id)).collect();
        claims.sort_by_key(|claim| claim.since);
        notes.extend(claims.into_iter().take(LISTED).map(|claim| Fault {
            since: Some(claim.since),
            page: link::list("claims", link::term("name", &claim.name)),
            ..Fault::warning(id, &describer.summary(claim), &["offers", "--claims"])
        }));
    }
    notes
}

const fn note_of(claim: &Claim) -> Option<&'static str> {
    match claim.state {
        // The leader does nothing for these, and the work's own scheduler reports that it waits.
        ClaimState::Pending | ClaimState::Waiting => None,
        ClaimState::Impossible => Some(CLAIM_IMPOSSIBLE),
        _ => Some(CLAIM_WAITS),
    }
}

/// The open offers, except those of capacity that is held for the framework's own claims.
fn ordinary_offers(cluster: &Cluster) -> Vec<&Offer> {
    let mut holds = HashSet::new();
    for claim in cluster.claims() {
        holds.extend(claim.agents.iter().map(|id| (&claim.framework_id, id)));
    }
    let offers = cluster.offers().values();
    offers
        .filter(|offer| !holds.contains(&(&offer.framework_id, &offer.agent_id)))
        .collect()
}

/// The unanswered offers of one framework.
struct Unanswered<'a> {
    oldest: &'a Offer,
    resources: Amounts,
}

fn unanswered(cluster: &Cluster) -> BTreeMap<&Arc<str>, Unanswered<'_>> {
    let mut all = BTreeMap::new();
    for offer in ordinary_offers(cluster) {
        let own = all.entry(&offer.framework_id).or_insert(Unanswered {
            oldest: offer,
            resources: Amounts::ZERO,
        });
        own.resources += offer.resources;
        if (offer.since, &offer.id) < (own.oldest.since, &own.oldest.id) {
            own.oldest = offer;
        }
    }
    all
}

/// A note for each framework that hoards offers, unless [`offers_held`] reports it.
#[must_use]
pub fn hoarders(cluster: &Cluster, now: Moment) -> Vec<Fault> {
    let unanswered = unanswered(cluster);
    let mut notes = Vec::new();
    for framework in cluster.frameworks().values() {
        let name = start(cluster.framework_name(&framework.id), 60);
        let own = unanswered.get(&framework.id);
        let age = own.map_or(0, |own| now.since(own.oldest.since));
        if age > PROBLEM_AFTER || framework.state != FrameworkState::Connected {
            continue;
        }
        let last_offer = framework.offers.last_offered_at;
        let is_recent = last_offer.is_some_and(|at| now.since(at) < TIMEOUT_REPORTED_FOR);
        let count = cluster.offers_held(&framework.id);
        if framework.offers.is_timing_out && is_recent {
            let text = format!(
                "{name} does not answer its offers, so others wait until they time out. Repair \
                 its scheduler, or tear it down"
            );
            notes.push(Fault {
                count: count.max(1),
                page: link::framework(&framework.id),
                ..Fault::warning(OFFERS_HOARDED, &text, &["frameworks", &framework.id])
            });
        } else if let Some(own) = own
            && u128::from(age) >= HOARDING_AFTER.as_millis()
        {
            let text = format!(
                "{name} has not answered {} with {}, which no other framework can use. Rescind \
                 them, or repair its scheduler",
                counted(count, "offer"),
                resources(&own.resources)
            );
            notes.push(Fault {
                count,
                since: Some(own.oldest.since),
                page: link::to(&["offers"]),
                ..Fault::warning(OFFERS_HOARDED, &text, &["rescind", &own.oldest.id])
            });
        }
    }
    notes.truncate(LISTED);
    notes
}

pub(super) fn offers_held(cluster: &Cluster, now: Moment, found: &mut Finder) {
    let offers = ordinary_offers(cluster).into_iter();
    let old = offers.filter(|offer| now.since(offer.since) > PROBLEM_AFTER);
    let Some(oldest) = old.clone().min_by_key(|offer| (offer.since, &offer.id)) else {
        return;
    };
    let count = old.count();
    let name = start(cluster.framework_name(&oldest.framework_id), 60);
    let verb = if count == 1 { "is" } else { "are" };
    let text = format!(
        "{} {verb} not answered, the oldest by {name}. Run `{}`, or set --offer_timeout",
        counted(count, "offer"),
        command(["rescind", &oldest.id])
    );
    let at = (link::to(&["offers"]), &["offers"] as &[&str]);
    found.add(count, Some(oldest.since), text, at);
}
