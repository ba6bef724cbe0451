//! Which page of the manual explains a page of the web UI.

/// Starts of paths below `/ui/`, each with a page of the manual. The first match counts.
const PAGES: [(&str, &str); 29] = [
    ("define/app", "reference/app-fields"),
    ("define/job", "reference/job-fields"),
    ("apps", "apps/deploy"),
    ("group", "apps/compose"),
    ("deployments", "apps/rolling-updates"),
    ("releases", "apps/releases"),
    ("log", "apps/logs"),
    ("tasks/", "apps/logs"),
    ("jobs", "apps/jobs"),
    ("calendar", "apps/jobs"),
    ("graph", "apps/jobs"),
    ("queue", "apps/queue"),
    ("secrets", "apps/secrets"),
    ("agents", "cluster/hosts"),
    ("maintenance", "cluster/hosts"),
    ("masters", "cluster/masters"),
    ("principals", "cluster/access"),
    ("tokens", "cluster/access"),
    ("audit", "cluster/access"),
    ("why", "cluster/troubleshooting"),
    ("capacity", "apps/placement"),
    ("risks", "cluster/risks"),
    ("timeline", "cluster/monitoring"),
    ("roles", "cluster/quotas"),
    ("claims", "cluster/sharing"),
    ("operations", "reference/operations"),
    ("frameworks", "mesos/frameworks"),
    ("offers", "concepts"),
    ("tasks", "concepts"),
];

/// The manual's page for this path, without its ending.
pub fn page_for(path: &str) -> &'static str {
    let below = path.strip_prefix("/ui/").unwrap_or_default();
    let found = PAGES.iter().find(|(start, _)| below.starts_with(start));
    found.map_or("web-ui", |(_, page)| page)
}

#[test]
fn every_page_exists() {
    let docs = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs");
    for (_, page) in PAGES {
        assert!(docs.join(format!("{page}.md")).exists(), "{page}");
    }
    assert_eq!(page_for("/ui/queue/12"), "apps/queue");
}
