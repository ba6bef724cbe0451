//! Detects the expiry of the cluster's CA. Nodes ignore it, but other clients of the APIs do not.

use super::Finder;
use crate::link;
use crate::model::Cluster;
use crate::time::{DAY, Moment, span};

/// How long before the CA expires the warning begins, in milliseconds.
pub const CA_WARNING_TIME: u64 = 30 * DAY;

const FIX: &str = "Replace it with `tepui authority rotate`";

pub(super) fn expires(cluster: &Cluster, now: Moment, found: &mut Finder) {
    if let Some(end) = cluster.about.ca_expires
        && now < end
        && end.since(now) <= CA_WARNING_TIME
    {
        let text = format!(
            "The cluster's CA expires in {}: curl, browsers and other clients will then reject \
             its APIs. {FIX}",
            span(end.since(now))
        );
        found.add(1, None, text, (link::to(&["masters"]), &["security"]));
    }
}

pub(super) fn expired(cluster: &Cluster, now: Moment, found: &mut Finder) {
    if let Some(end) = cluster.about.ca_expires
        && end <= now
    {
        let text = format!(
            "The cluster's CA has expired: curl, browsers and other clients reject its APIs. {FIX}"
        );
        let at = (link::to(&["masters"]), &["security"][..]);
        found.add(1, Some(end), text, at);
    }
}
