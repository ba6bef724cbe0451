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

#[test]
fn a_project_ends_on_one_release_whose_images_are_on_two_hosts() {
    let probes = [
        "releases.waits-for-images",
        "releases.host-compared",
        "releases.wrong-tag",
        "releases.rolled-back",
        "releases.restored",
        "releases.started-after-a-moved-tag",
        "images.pushed",
        "images.fetch-failed",
        "images.fetched-without-a-registry",
        "images.host-lost",
        "images.collected",
    ];
    reach("operator/releases", 4, &probes);
}
