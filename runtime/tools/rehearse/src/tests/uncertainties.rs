//! Tests rehearsals whose runs pass, but whose verdict is uncertain.

use super::{Directory, items_at, shop, with_room};
use serde_json::json;

#[test]
fn losses_that_were_not_tried_leave_no_verdict() {
    let directory = Directory::with(|copy| {
        with_room(copy);
        copy["jobs"]["items"] = json!([]);
    });
    let parts = ["Cannot tell. Only the 2 of 4 losses"];
    directory.expect("--lose-any host", 7, &parts);
    directory.expect("--lose-any host --runs 4", 0, &["Fits."]);
}

#[test]
fn the_apps_of_another_scheduler_are_not_simulated() {
    let directory = Directory::with(|copy| {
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
    directory.expect("--drain 127.0.0.11", 7, &parts);
    directory.expect("--drain 127.0.0.12", 0, &["Fits."]);
}

#[test]
fn a_job_is_not_tried_after_an_upgrade() {
    let directory = Directory::with(|_| {});
    let job = json!({ "name": "report", "command": "x", "cpus": 0.1 });
    directory.write("both.json", &json!([shop(0.75), job]));
    directory.expect("@both.json", 7, &["during the rolling update of /shop"]);
}
