//! Commands that wait for a scheduler.

use crate::world::Place;
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Call, Reply};
use tepui_api::time::SECOND;

/// The sample response, with `from` replaced by `to`.
pub fn edited(call: &Call, from: &str, to: &str) -> Reply {
    let reply = sample::reply(call);
    let body = String::from_utf8_lossy(&reply.body)
        .replace(from, to)
        .into_bytes();
    Reply { body, ..reply }
}

#[test]
fn a_deployment_that_does_not_move_is_explained_after_three_seconds() {
    for (timeout, is_explained) in [("2s", false), ("10s", true)] {
        let mut place = Place::new(Size::Small);
        // Make the change return `d-1`, the sample deployment that never finishes.
        place.fake.scheduler = |call| edited(call, "d-2", "d-1");
        let ran = place.run(&["restart", "/shop/web", "--yes", "--timeout", timeout]);
        assert_eq!(ran.code, 124, "{}", ran.errors);
        assert_eq!(ran.errors.matches("1 of 4 ready").count(), 1);
        let reasons = ran.errors.matches("No agent has 2 CPUs free").count();
        assert_eq!(reasons, usize::from(is_explained), "{}", ran.errors);
    }
}

#[test]
fn a_wait_goes_on_until_the_scheduler_has_subscribed_to_a_new_leader() {
    for framework in ["--framework=", "--framework=marathon"] {
        let mut place = Place::new(Size::Small);
        place.fake.scheduler = |call| edited(call, "d-2", "d-1");
        place.fake.on_sleep = Some(|fake, times| match times {
            1 => fake.cluster = Place::new(Size::Empty).fake.cluster,
            4 => {
                fake.cluster = Place::new(Size::Small).fake.cluster;
                fake.scheduler = |call| edited(call, "No agent has", "Still no agent has");
            }
            _ => {}
        });
        let ran = place.run(&["restart", "/shop/web", "--yes", "--timeout=5s", framework]);
        assert_eq!(ran.code, 124, "{}", ran.errors);
        assert!(ran.errors.contains("Still no agent"), "{}", ran.errors);
    }
}

const SUBMIT: [&str; 5] = ["queue", "submit", "--name=report", "--", "true"];

#[test]
fn a_submission_that_begins_during_a_change_of_leader_is_sent_once() {
    let mut place = Place::new(Size::Empty);
    place.fake.on_sleep = Some(|fake, times| {
        if times == 2 {
            fake.cluster = sample::cluster(Size::Small);
            fake.unanswered = 20;
        }
    });
    let ran = place.run(&SUBMIT);
    assert_eq!((ran.code, &*ran.out), (0, "3\n"), "{}", ran.errors);
    assert_eq!((place.fake.unanswered, place.fake.acts.len()), (0, 1));
}

#[test]
fn a_submission_to_a_cluster_without_a_queue_soon_fails() {
    let mut place = Place::new(Size::Empty);
    let ran = place.run(&SUBMIT);
    assert_eq!(ran.code, 3, "{}", ran.errors);
    assert!(place.fake.now.since(sample::NOW) < 5 * SECOND);
}

#[test]
fn a_deployment_that_another_one_replaced_has_failed() {
    let mut place = Place::new(Size::Small);
    place.fake.scheduler = |call| match call.method {
        "GET" => edited(call, "13:58", "14:07"),
        _ => sample::reply(call),
    };
    let ran = place.run(&["restart", "/shop/web", "--yes"]);
    assert_eq!(ran.code, 1);
    assert!(ran.errors.contains("a later change"), "{}", ran.errors);
}

#[test]
fn a_file_is_an_app_a_group_or_a_job() {
    let file = tempfile::NamedTempFile::new().expect("a file for the test");
    for (json, code, sent) in [
        (r#"{"id":"new","cmd":"x"}"#, 0, r#"[{"do":"put-app""#),
        (r#"{"id":"new","apps":[]}"#, 0, r#"[{"do":"put-group""#),
        (r#"{"name":"new","command":"x"}"#, 0, r#"[{"do":"put-job""#),
        // An existing app is not replaced without confirmation.
        (r#"{"id":"shop/web","cmd":"x"}"#, 5, ""),
        (r#"{"id":"new","cpus":"x"}"#, 1, ""),
        ("[]", 2, ""),
    ] {
        std::fs::write(&file, json).expect("the file can be written");
        let mut place = Place::new(Size::Small);
        let ran = place.run(&[
            "run",
            file.path().to_str().expect("a plain path"),
            "--no-wait",
        ]);
        assert_eq!(ran.code, code, "{json}: {}", ran.errors);
        let acts = place.fake.acts.concat();
        assert!(
            acts.starts_with(sent) && acts.is_empty() == sent.is_empty(),
            "{acts}"
        );
    }
}

#[test]
fn a_scheduler_cannot_control_the_terminal() {
    let mut place = Place::new(Size::Small);
    place.fake.scheduler = |call| edited(call, "agent ", "\\u001b[2J\\u202e");
    for words in [
        "apps",
        "apps /shop/search",
        "jobs",
        "jobs poll",
        "why poll",
        "jobs --json",
    ] {
        let ran = place.run(&words.split(' ').collect::<Vec<_>>());
        assert!(ran.out.contains("[2J"), "{words}: {}", ran.out);
        assert!(!ran.out.contains(['\x1b', '\u{202e}']), "{words}");
    }
}

/// The sample response, except that the previous version never became ready.
fn with_broken_version(call: &Call, rollback_to: &str) -> Reply {
    let previous = r#""2026-12-09T09:30:00.000Z""#;
    let history = format!(r#""never_served":[{previous}],"rollback_to":{rollback_to}"#);
    edited(call, &format!(r#""rollback_to":{previous}"#), &history)
}

#[test]
fn a_rollback_skips_a_version_that_never_became_ready() {
    // `/shop/search` has a deployment in progress, so its rollback must be sent with `force`.
    for (app, force) in [("/shop/web", false), ("/shop/search", true)] {
        let mut place = Place::new(Size::Small);
        place.fake.scheduler = |call| with_broken_version(call, r#""2026-12-01T00:00:00.000Z""#);
        assert!(place.run(&["apps", app]).out.contains("never ready"));
        let ran = place.run(&["rollback", app, "--yes", "--no-wait"]);
        assert!(ran.errors.contains("Skipping version"), "{}", ran.errors);
        let sent = place.fake.acts.concat();
        assert!(sent.contains(r#""version":"2026-12-01T"#), "{sent}");
        assert_eq!(sent.ends_with(" with force"), force);

        let mut place = Place::new(Size::Small);
        place.fake.scheduler = |call| with_broken_version(call, "null");
        let ran = place.run(&["rollback", app, "--yes"]);
        assert!(
            ran.code == 1 && ran.errors.contains("--to"),
            "{}",
            ran.errors
        );
        assert!(place.fake.acts.is_empty());
    }
}

#[test]
fn why_names_the_agent_whose_disk_is_full() {
    let mut place = Place::new(Size::Small);
    let mut agents = place.fake.cluster.agents().values();
    let mut agent = agents.next().expect("the sample has agents").clone();
    agent.state = tepui_api::model::AgentState::DiskFull;
    let text = format!("without disk space for new tasks: {}", agent.hostname);
    place.fake.cluster.put_agent(agent);
    for words in [&["why", "/shop/search"][..], &["why", "poll"], &["status"]] {
        let ran = place.run(words);
        assert!(ran.out.contains(&text), "{words:?}: {}", ran.out);
    }
}

#[test]
fn a_scheduler_that_does_not_answer_is_neither_well_nor_empty() {
    let mut place = Place::new(Size::Well);
    place.fake.unanswered = usize::MAX;
    let status = place.run(&["status"]).out;
    assert!(
        status.contains("Not all was checked") && !status.contains("No problems"),
        "{status}"
    );
    let check = place.run(&["check", "app_short"]);
    assert!(
        check.code == 3 && check.out.starts_with("TEPUI UNKNOWN"),
        "{}",
        check.out
    );
    assert_eq!(
        place
            .run(&["check", "app_short", "--ignore=unchecked"])
            .code,
        0
    );
    for command in ["why", "search", "logs"] {
        let ran = place.run(&[command, "/bank/ledger"]);
        assert!(
            ran.code == 1 && ran.errors.contains("tepui: cannot "),
            "{command}: {}",
            ran.errors
        );
    }
}
