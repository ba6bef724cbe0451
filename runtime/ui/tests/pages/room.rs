//! Tests the capacity check in the preview of a change, which says whether the change fits into the
//! cluster.

use crate::schedulers::exchange;
use crate::{TestRequest, text};
use serde_json::{Value, json};
use tepui_api::act::{AppQuestion, RoomAnswer, RoomQuestion};
use tepui_api::sample::{self, Size};
use tepui_api::{Answer, Given, Need};
use tepui_capacity::sample::{self as site, Cluster as Site};
use tepui_export::{Export, Gap};

/// Returns the capacity check that a request asks for after the scheduler has replied.
fn question_of(asked: TestRequest<'_>) -> RoomQuestion {
    let cluster = sample::cluster(Size::Well);
    let asked = TestRequest {
        room: None,
        ..asked
    };
    let mut replies = Vec::new();
    loop {
        match asked.send(&cluster, Some(&Given::Replies(replies.clone()))) {
            Answer::Needs(Need::Room(question)) => return question,
            Answer::Needs(Need::Calls(calls)) => {
                replies.extend(calls.calls.iter().map(|call| Ok(sample::reply(call))));
            }
            other => panic!("{other:?}"),
        }
    }
}

fn sentence(export: &Export, change: AppQuestion) -> (Option<bool>, String) {
    let question = RoomQuestion::App {
        framework_id: site::framework_id().to_string(),
        id: "/web".into(),
        change,
    };
    let answer = question.answer(export);
    (answer.fits, answer.sentence.unwrap_or_default())
}

#[test]
fn a_preview_asks_for_room_and_shows_the_answer() {
    let app = json!({ "id": "/shop/web", "cmd": "x", "instances": 5 });
    let body = json!({ "do": "put-app", "definition": app, "dry_run": true }).to_string();
    let asked = TestRequest::post("/tepui/v1/change", &body);
    let RoomQuestion::App { id, change, .. } = question_of(asked) else {
        panic!("it is about an app");
    };
    assert_eq!((&*id, change), ("/shop/web", AppQuestion::Define(app)));
    let answer = RoomAnswer {
        fits: Some(false),
        sentence: Some("Does not fit.".into()),
        ..RoomAnswer::default()
    };
    let asked = TestRequest {
        room: Some(&answer),
        ..asked
    };
    let (response, _) = exchange(asked, &sample::cluster(Size::Well), sample::reply);
    let preview: Value = serde_json::from_slice(&response.body).unwrap();
    assert_eq!(preview["fits"], false);
    assert_eq!(preview["rehearse"], json!(["rehearse", "FILE"]));
    let effects = preview["effects"].as_array().unwrap();
    assert_eq!(effects.last().unwrap(), "Does not fit.");
}

#[test]
fn a_drain_asks_for_room_and_says_how_to_rehearse_it() {
    let cluster = sample::cluster(Size::Well);
    let task = cluster.tasks().iter().find(|task| task.occupies).unwrap();
    let agent = cluster.agent(&task.agent_id).unwrap();
    let address = format!("/ui/act?do=drain&agent={}", agent.id);
    let question = RoomQuestion::Drain(vec![agent.id.to_string()]);
    assert_eq!(question_of(TestRequest::get(&address)), question);
    let (page, _) = exchange(TestRequest::get(&address), &cluster, sample::reply);
    assert!(text(&page).contains(&format!("tepui rehearse --drain={}", agent.hostname)));
}

#[test]
fn a_fixed_port_counts() {
    let mut export = Site::new(&[8, 8, 8]).export();
    let define = |instances: u32| {
        AppQuestion::Define(json!({
            "id": "/web", "cmd": "x", "cpus": 0.1, "instances": instances,
            "requirePorts": true, "portDefinitions": [{ "port": 31_080 }],
        }))
    };
    let fits = "Fits: there is capacity for 3 instances.";
    assert_eq!(sentence(&export, define(3)), (Some(true), fits.into()));
    let lacks = "Does not fit: there is capacity for 3 of 5 instances. No offer fits: port 31080 \
                 is not offered by 3 agents.";
    assert_eq!(sentence(&export, define(5)), (Some(false), lacks.into()));
    export.gaps.insert(Gap::HiddenQuota(site::role()));
    let open = "Cannot tell whether it fits. Role services has a quota that you may not see.";
    assert_eq!(sentence(&export, define(3)), (None, open.into()));
}

#[test]
fn an_upgrade_and_a_drain_need_room_beside_the_old_instances() {
    let mut cluster = Site::new(&[2, 1]);
    cluster.start_on(&site::app("/web", 1, 2.0), &[0]);
    let export = cluster.export();
    let (fits, restart) = sentence(&export, AppQuestion::Restart);
    assert_eq!(fits, Some(false));
    assert!(restart.starts_with("Does not fit: no old instance may stop"));
    assert_eq!(sentence(&export, AppQuestion::Scale(0)), (None, "".into()));
    let drain = RoomQuestion::Drain(vec!["host0".into()]).answer(&export);
    let waits = "Does not fit: 1 task could not be placed, such as /web. No offer fits: too \
                 few cpus on 1 agent (2 needed, at most 1 free).";
    assert_eq!(drain.sentence.unwrap(), waits);
}

#[test]
fn a_run_needs_room_now() {
    let export = Site::new(&[2]).export();
    let fits = |cpus: u32| {
        let question = RoomQuestion::Run {
            framework_id: site::framework_id().to_string(),
            job: json!({ "name": "report", "command": "x", "cpus": cpus }),
        };
        question.answer(&export).fits
    };
    assert_eq!([fits(2), fits(3)], [Some(true), Some(false)]);
}

#[test]
fn each_change_of_a_list_has_its_own_verdict() {
    let define = |id: &str| json!({ "id": id, "cmd": "x", "cpus": 2, "instances": 1 });
    let after = |earlier: &[&str], id: &str| {
        let question = RoomQuestion::App {
            framework_id: site::framework_id().to_string(),
            id: id.into(),
            change: AppQuestion::Define(define(id)),
        };
        let earlier = earlier.iter().map(|id| define(id));
        RoomQuestion::After(earlier.collect(), Box::new(question))
    };
    let questions = vec![after(&[], "/a"), after(&["/a"], "/b"), after(&["/b"], "/c")];
    let answer = RoomQuestion::InOrder(questions).answer(&Site::new(&[5]).export());
    let verdicts = Vec::from_iter(answer.each.iter().map(|one| one.fits));
    assert_eq!(verdicts, [Some(true), Some(true), Some(false)]);
}

#[test]
fn a_rollback_needs_room_for_the_previous_version() {
    let mut cluster = Site::new(&[2, 2]);
    cluster.start_on(&site::app("/web", 2, 2.0), &[0, 1]);
    let too_large = site::put(&[site::app("/web", 1, 9.0)]);
    assert_eq!(cluster.carry_out(&too_large), Some(false));
    let question = RoomQuestion::Rollback {
        framework_id: site::framework_id().to_string(),
        deployment: cluster.services.deployments()[0].deployment.id.to_string(),
    };
    assert_eq!(question.answer(&cluster.export()).fits, Some(true));
    cluster.lose(1);
    assert_eq!(question.answer(&cluster.export()).fits, Some(false));
}

#[test]
fn a_dry_run_fails_if_no_agent_can_be_reactivated() {
    let body = json!({ "do": "reactivate", "agents": ["d3f1-S1"], "dry_run": true }).to_string();
    let response = TestRequest::post("/tepui/v1/act", &body).answer(&sample::cluster(Size::Small));
    assert_eq!(response.status, 409, "{}", text(&response));
}

#[test]
fn a_reactivation_promises_tasks_only_where_they_can_start() {
    let address = "/ui/act?do=reactivate&agent=d3f1-S1&agent=d3f1-S7&agent=d3f1-S12&agent=d3f1-S21";
    let page = text(&TestRequest::get(address).answer(&sample::cluster(Size::Small)));
    for wanted in [
        "Tasks can start on agent-0021 again.",
        "No task starts on agent-0012 until",
        "agent-0001 cannot be reactivated: only a drained",
        "agent-0007 cannot be reactivated: a drain is stopping",
    ] {
        assert!(page.contains(wanted), "{page}");
    }
}
