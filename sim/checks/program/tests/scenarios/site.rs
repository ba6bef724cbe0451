//! Runs the simulated site.

use super::reach;

#[test]
fn the_whole_site_keeps_its_invariants_with_any_features() {
    let probes = [
        "site.apps-beside-the-group",
        "site.publishers-chosen",
        "site.deployers-chosen",
        "site.changes-combined",
        "site.plan-stale",
        "site.second-click-answered",
        "site.lost-answer-repeated",
    ];
    reach("operator/whole_site", 4, &probes);
}
