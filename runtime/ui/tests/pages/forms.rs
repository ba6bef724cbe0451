//! Tests changes made through forms, including the preview that is shown before they are applied.

use crate::html::{Tag, read};
use crate::{TestRequest, text};
use tepui_api::act::operations::PlanFacts;
use tepui_api::act::{Act, Preview};
use tepui_api::model::Cluster;
use tepui_api::sample::{self, Size};
use tepui_api::{Answer, Given, Need, Refusal, Response};
use tepui_export::Export;

/// Returns the fields of the page's form, as a browser would submit them. `typed` overrides the
/// values of some fields.
fn filled(response: &Response, typed: &[(&str, &str)]) -> String {
    let tags = read(&text(response));
    let start = tags
        .iter()
        .position(|tag| tag.name == "form" && tag.get("method") == "post");
    let fields = tags[start.expect("there is a form")..]
        .iter()
        .filter(|tag| tag.name == "input");
    let value = |field: &&Tag| {
        let name = field.get("name");
        let typed = typed.iter().find(|(typed, _)| *typed == name);
        let is_off = field.get("type") == "checkbox" && !field.attributes.contains_key("checked");
        let value = typed.map_or(
            if is_off { "" } else { field.get("value") },
            |(_, value)| value,
        );
        format!(
            "{name}={}",
            value
                .replace('%', "%25")
                .replace('&', "%26")
                .replace('+', "%2B")
        )
    };
    fields
        .map(|field| value(&field))
        .collect::<Vec<_>>()
        .join("&")
}

fn act(cluster: &Cluster, body: &str) -> Act {
    match TestRequest::post("/ui/act", body).send(cluster, None) {
        Answer::Needs(Need::Act(act)) => act,
        Answer::Needs(need) => panic!("{need:?}"),
        Answer::Done(response) => panic!("{} {}", response.status, text(&response)),
    }
}

#[test]
fn draining_takes_two_steps() {
    let cluster = sample::cluster(Size::Small);
    let form =
        TestRequest::post("/ui/act", "agent=d3f1-S1&agent=d3f1-S2&do=drain").answer(&cluster);
    let page = text(&form);
    assert!(page.contains("Drain agent-0001 and agent-0002?"), "{page}");
    assert!(page.contains("tasks are stopped: "), "{page}");
    let agents = vec!["d3f1-S1".to_string(), "d3f1-S2".to_string()];
    let expected = Act::Drain {
        agents,
        grace: Some(1800),
        mark_gone: false,
    };
    assert_eq!(act(&cluster, &filled(&form, &[("grace", "30m")])), expected);
    // A GET request must never apply a change, even with `confirmed=yes`.
    let link = "/ui/act?do=drain&agent=d3f1-S1&confirmed=yes";
    assert_eq!(TestRequest::get(link).answer(&cluster).status, 200);
    let posted = TestRequest::post(link, "").send(&cluster, None);
    assert!(
        matches!(posted, Answer::Done(_)),
        "the query cannot confirm"
    );
}

#[test]
fn the_drain_button_starts_an_operation_if_one_can_be_stored() {
    let cluster = sample::cluster(Size::Small);
    let link = "/ui/act?do=start-drain&agent=d3f1-S1";
    let Answer::Needs(Need::Plan(question)) = TestRequest::get(link).send(&cluster, None) else {
        panic!("it needs a plan");
    };
    let plan = question.answer(&PlanFacts::default(), &|| Ok(Export::default()));
    let planned = Given::Planned(plan.map(Box::new));
    let unsupported = Given::Planned(Err(Refusal::Unsupported("No record is free.".into())));
    let form = |given| match TestRequest::get(link).send(&cluster, Some(given)) {
        Answer::Done(response) => response,
        other => panic!("{other:?}"),
    };
    let confirm = |form: &Response, given| {
        TestRequest::post("/ui/act", &filled(form, &[])).send(&cluster, Some(given))
    };
    let safe = form(&planned);
    assert!(matches!(
        confirm(&safe, &planned),
        Answer::Needs(Need::Start(_))
    ));
    let immediate = form(&unsupported);
    assert!(text(&immediate).contains("all tasks stop at once"));
    assert!(matches!(
        confirm(&immediate, &unsupported),
        Answer::Needs(Need::Act(Act::Drain { .. }))
    ));
    // A user who has confirmed the safe drain must see the warning first.
    assert!(matches!(confirm(&safe, &unsupported), Answer::Done(page) if page.status == 409));
}

#[test]
fn what_cannot_be_taken_back_must_be_typed() {
    let cluster = sample::cluster(Size::Small);
    let form = TestRequest::get("/ui/act?do=teardown&framework=d3f1-0000").answer(&cluster);
    assert!(text(&form).contains("Its 171 tasks are killed."));
    let wrong =
        TestRequest::post("/ui/act", &filled(&form, &[("typed", "maraton")])).answer(&cluster);
    assert_eq!(wrong.status, 400);
    let framework = "d3f1-0000".to_string();
    let right = filled(&form, &[("typed", "marathon")]);
    assert_eq!(act(&cluster, &right), Act::Teardown { framework });
}

#[test]
fn a_teardown_says_that_waiting_work_still_starts() {
    let cluster = sample::cluster(Size::Small);
    let mut frameworks = cluster.frameworks().values();
    let jobs = frameworks.find(|one| &*one.name == "chronos");
    let id = &jobs.expect("the sample has a scheduler of jobs").id;
    let form = TestRequest::get(&format!("/ui/act?do=teardown&framework={id}")).answer(&cluster);
    assert!(text(&form).contains("Waiting work starts under a new id."));
}

#[test]
fn a_form_that_is_out_of_date_is_shown_again() {
    let mut cluster = sample::cluster(Size::Small);
    let form = TestRequest::get("/ui/act?do=drain&agent=d3f1-S2").answer(&cluster);
    let tasks = cluster
        .tasks()
        .iter()
        .filter(|task| *task.agent_id == *"d3f1-S2");
    for task in tasks.cloned().collect::<Vec<_>>() {
        cluster.remove_task(&task.framework_id, &task.id);
    }
    let again = TestRequest::post("/ui/act", &filled(&form, &[])).answer(&cluster);
    assert_eq!(again.status, 409);
    assert!(text(&again).contains("Please review it again"));
    act(&cluster, &filled(&again, &[]));
}

#[test]
fn quota_starts_from_what_the_role_has() {
    let cluster = sample::cluster(Size::Small);
    let form = TestRequest::get("/ui/act?do=quota&role=web").answer(&cluster);
    let Act::Quota {
        role,
        limit,
        guarantee,
    } = act(&cluster, &filled(&form, &[]))
    else {
        panic!("not a quota")
    };
    assert_eq!((&*role, limit), ("web", cluster.roles()["web"].limit));
    assert!(guarantee.is_zero());
    let form = filled(&form, &[("limit-cpus", "41.5"), ("guarantee-mem", "1024")]);
    let Act::Quota {
        limit, guarantee, ..
    } = act(&cluster, &form)
    else {
        panic!("not a quota")
    };
    assert_eq!((limit.cpus, guarantee.mem), (Some(41.5), 1_024_000));
    let wrong = form.replace("41.5", "many");
    assert_eq!(
        TestRequest::post("/ui/act", &wrong).answer(&cluster).status,
        400
    );
}

#[test]
fn a_window_is_added_to_the_schedule() {
    let cluster = sample::cluster(Size::Small);
    let form = TestRequest::get("/ui/act?do=schedule").answer(&cluster);
    assert_eq!(form.status, 200);
    let body = "do=schedule&machine=agent-0003+agent-0004&from=2026-12-24T22:00&for=2h";
    let plan = TestRequest::post("/ui/act", body).answer(&cluster);
    let Act::Schedule { windows } = act(&cluster, &filled(&plan, &[])) else {
        panic!("not a schedule")
    };
    assert_eq!(windows.len(), cluster.maintenance.len() + 1);
    let last = windows.last().unwrap();
    assert_eq!(last.machines[1].ip, "10.0.0.4");
    assert_eq!(last.until.unwrap().since(last.from), 7_200_000);
}

#[test]
fn a_drain_that_marks_gone_is_confirmed_like_marking_gone() {
    let cluster = sample::cluster(Size::Small);
    let form = TestRequest::get("/ui/act?do=drain&agent=d3f1-S12").answer(&cluster);
    let post = |body: &str| {
        let request = TestRequest::post("/ui/act", body);
        crate::schedulers::exchange(request, &cluster, sample::reply).0
    };
    let again = post(&filled(&form, &[("mark_gone", "on")]));
    let page = text(&again);
    assert!(page.contains("This cannot be undone."), "{page}");
    assert!(page.contains("Type <b>agent-0012</b> to confirm"), "{page}");
    assert_eq!(post(&filled(&again, &[("mark_gone", "on")])).status, 400);
    let confirmed = filled(&again, &[("mark_gone", "on"), ("typed", "agent-0012")]);
    let drain = act(&cluster, &confirmed);
    assert!(matches!(drain, Act::Drain { mark_gone, .. } if mark_gone));
}

#[test]
fn programs_can_ask_what_would_happen() {
    let cluster = sample::cluster(Size::Small);
    let body = r#"{"do":"mark-gone","agents":["d3f1-S12"],"dry_run":true}"#;
    let response = TestRequest::post("/tepui/v1/act", body).answer(&cluster);
    let preview: Preview = serde_json::from_slice(&response.body).unwrap();
    assert_eq!(preview.title, "Mark gone agent-0012?");
    assert_eq!(preview.typed.as_deref(), Some("agent-0012"));
    let body = body.replace("\"dry_run\":true", "\"expect\":\"other\"");
    assert_eq!(
        TestRequest::post("/tepui/v1/act", &body)
            .answer(&cluster)
            .status,
        409
    );
    for wrong in [
        "",
        "[]",
        r#"{"do":"dance"}"#,
        r#"{"do":"drain","agent":"x"}"#,
    ] {
        assert_eq!(
            TestRequest::post("/tepui/v1/act", wrong)
                .answer(&cluster)
                .status,
            400,
            "{wrong}"
        );
    }
}

#[test]
fn taking_a_machine_down_says_what_ends() {
    let cluster = sample::cluster(Size::Small);
    let form = TestRequest::get("/ui/act?do=down&machine=agent-0007").answer(&cluster);
    let page = text(&form);
    assert!(page.contains("7 tasks are stopped: "), "{page}");
}
