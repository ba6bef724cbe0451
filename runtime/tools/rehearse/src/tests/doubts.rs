//! Rehearsals that go well, but cannot tell.

use super::{Folder, items_at, shop, with_room};
use serde_json::json;

#[test]
fn losses_that_were_not_tried_leave_no_verdict() {
    let folder = Folder::with(|copy| {
        with_room(copy);
        copy["jobs"]["items"] = json!([]);
    });
    let parts = ["Cannot tell. Only the 2 of 4 losses"];
    folder.expect("--lose-any host", 7, &parts);
    folder.expect("--lose-any host --runs 4", 0, &["Fits."]);
}

#[test]
fn the_apps_of_another_scheduler_are_not_simulated() {
    let folder = Folder::with(|copy| {
        with_room(copy);
        let mut second = copy["frameworks"][1].clone();
        let mut task = items_at(&mut second, "/tasks")[0].clone();
        task["id"] = "big.6ba7b810-9dad-11d1-80b4-00c04fd430c8".into();
        second["tasks"] = json!([task]);
        second["id"] = "other".into();
        second["name"] = "second".into();
        copy["frameworks"].as_array_mut().unwrap().push(second);
    });
    let parts = ["Cannot tell. Apps of the scheduler second"];
    folder.expect("--drain 127.0.0.11", 7, &parts);
    folder.expect("--drain 127.0.0.12", 0, &["Fits."]);
}

#[test]
fn a_job_is_not_tried_after_an_upgrade() {
    let folder = Folder::with(|_| {});
    let job = json!({ "name": "report", "command": "x", "cpus": 0.1 });
    folder.write("both.json", &json!([shop(0.75), job]));
    folder.expect("@both.json", 7, &["during the upgrade of /shop"]);
}
