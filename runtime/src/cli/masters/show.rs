//! Prints the masters as the leader reports them, each with its release.

use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tepui_master::http::api::releases;
use tepui_master::http::masters::Masters;
use tepui_render::say;

/// How long a master may take to report its release. A master that responds to the leader may still
/// be unreachable from this host.
const TIMEOUT: Duration = Duration::from_millis(500);

pub(super) async fn show(masters: &Masters, is_json: bool) {
    let answering = masters
        .masters
        .iter()
        .filter(|one| one.answers || one.leads);
    let addresses = answering.map(|one| Arc::from(&*one.address)).collect();
    let releases = releases::of_all(addresses, TIMEOUT).await;
    let release = |address: &str| {
        let found = releases.iter().find(|(known, _)| **known == *address);
        found.map(|(_, release)| release)
    };
    if is_json {
        let mut all = json!(masters);
        for (index, master) in masters.masters.iter().enumerate() {
            all["masters"][index]["release"] = json!(release(&master.address));
        }
        return say::line(format_args!("{all}"));
    }
    for master in &masters.masters {
        let state = match (master.leads, master.answers) {
            (true, _) => "leads",
            (false, true) => "follows",
            (false, false) => "does not answer",
        };
        let release = release(&master.address).map_or_else(String::new, ToString::to_string);
        let id = master.id;
        let address = &master.address;
        let name = tepui_commands::plain(master.name.as_deref().unwrap_or_default());
        let line = format!("{id:>4}  {address:<24} {state:<8} {release}  {name}");
        say::line(format_args!("{}", line.trim_end()));
    }
    let needed = format!("{} of {} must run.", masters.quorum, masters.masters.len());
    if masters.flag_is_automatic {
        say::line(format_args!("{needed}"));
    } else {
        let flag = &masters.flag;
        say::line(format_args!("{needed} Start each master with: {flag}"));
    }
}
