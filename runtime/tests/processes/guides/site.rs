//! Builds the manual's site, and reads it from a master.

use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::{WAIT_TIMEOUT, until};
use std::path::Path;
use std::process::Command;
use tepui_testkit::http::Connection;

#[test]
fn a_master_serves_the_site_and_the_web_ui_links_into_it() {
    let tools = std::env::var_os("TEPUI_TOOLS").unwrap_or_default();
    let is_installed = Path::new(&tools).join("mdbook/bin/mdbook").exists();
    if !available(&["python3"]) || !(is_installed || available(&["mdbook"])) {
        return;
    }
    let mut cluster = Cluster::with_masters(1, &[]);
    let site = cluster.path("manual");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/site/build.py");
    let built = Command::new(script).arg(&site).output().unwrap();
    assert!(built.status.success(), "{built:?}");
    let master = &mut cluster.masters[0];
    master.kill();
    master.command.env("TEPUI_MANUAL_DIR", &site);
    master.start();

    let get = |path: &str| {
        let mut connection = Connection::open(cluster.master(), WAIT_TIMEOUT).ok()?;
        connection.ask("GET", path, &[], b"").ok()
    };
    let text = |path: &str| {
        let found = until(path, || get(path).filter(|answer| answer.status == 200));
        String::from_utf8(found.body).unwrap()
    };
    assert!(text("/ui/agents").contains("href=\"/manual/cluster/hosts.html\""));
    let page = text("/manual/cluster/hosts.html");
    assert!(page.contains("tepui drain") && !page.contains("<script>"));
    assert!(text("/manual/index.html").contains("searcher"));
    assert_eq!(get("/manual/").unwrap().status, 307);
    assert!(text("/manual/reference/api-routes.html").contains("GET /tepui/v1/agents"));
    assert_eq!(get("/manual/%2e%2e/manual/toc.html").unwrap().status, 404);
}
