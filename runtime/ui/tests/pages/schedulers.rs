//! Tests the app and job pages, with sample scheduler responses.

use crate::crawl::check;
use crate::html::read;
use crate::{TestRequest, text};
use serde_json::{Value, json};
use tepui_api::model::{Cluster, Framework};
use tepui_api::rights::{Caller, Object, Policy, Verb};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Call, ListApps, Reply, instant};
use tepui_api::time::Moment;
use tepui_api::{Answer, Given, Need, Response};

const PAGES: [&str; 18] = [
    "/ui/apps",
    "/ui/apps/shop%2Fsearch",
    "/ui/deployments",
    "/ui/define/app?app=/shop/web",
    "/ui/change?do=restart&app=/shop/search",
    "/ui/change?do=rollback&deployment=d-1",
    "/ui/jobs",
    "/ui/jobs/export",
    "/ui/jobs/poll",
    "/ui/calendar",
    "/ui/graph",
    "/ui/define/job?job=export",
    "/ui/change?do=delete-job&job=poll",
    "/ui/apps/shop%2Fdb",
    "/ui/apps/shop%2Fadmin",
    "/ui/change?do=destroy&app=/shop/db",
    "/ui/define/app?app=/shop/admin",
    "/ui/releases?project=/shop",
];

const REVERT: &str = "/ui/change?do=revert&app=/shop/web&version=2026-12-09T09:30:00.000Z";

/// Runs a request to completion. Returns the response, and the scheduler calls that have changed
/// something.
pub fn exchange(
    asked: TestRequest<'_>,
    cluster: &Cluster,
    reply: impl Fn(&Call) -> Reply,
) -> (Response, Vec<Call>) {
    let mut replies = Vec::new();
    let mut changes = Vec::new();
    // Call the handler at most six times for one request, as a real master does.
    for _ in 0..6 {
        match asked.send(cluster, Some(&Given::Replies(replies.clone()))) {
            Answer::Done(response) => return (response, changes),
            Answer::Needs(Need::Calls(calls)) => {
                for call in calls.calls {
                    let reply = reply(&call);
                    if call.event(&reply).is_some() {
                        changes.push(call);
                    }
                    replies.push(Ok(reply));
                }
            }
            Answer::Needs(need) => panic!("{need:?}"),
        }
    }
    panic!("{} has no end", asked.address)
}

pub fn send(asked: TestRequest<'_>) -> (Response, Vec<Call>) {
    exchange(asked, &sample::cluster(Size::Well), sample::reply)
}

/// The only change that these calls have ordered, as JSON.
pub fn ordered(calls: &[Call]) -> Value {
    let [call] = calls else { panic!("{calls:?}") };
    let [change] = &sample::ordered(call).unwrap().changes[..] else {
        panic!("{call:?}")
    };
    json!(change)
}

pub fn encoded(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

/// Encodes a page's hidden form fields as a browser would submit them.
pub fn hidden(page: &Response) -> String {
    let tags = read(&text(page));
    let fields = tags
        .iter()
        .filter(|tag| tag.get("type") == "hidden")
        .map(|tag| format!("{}={}&", tag.get("name"), encoded(tag.get("value"))));
    fields.collect()
}

#[test]
fn pages_show_what_the_scheduler_reports() {
    for (address, wanted) in [
        ("/ui/apps", "1 of 4"),
        ("/ui/apps/shop%2Fsearch", "No agent has 2 CPUs free"),
        ("/ui/apps/shop%2Fsearch", "status 500"),
        ("/ui/apps/shop%2Fweb", "href=\"http://agent-0001:31007/\""),
        ("/ui/apps/shop%2Fweb", "version=2026-12-09T09:30:00.000Z"),
        ("/ui/apps/shop%2Fdb", "data (100 MiB) on agent-0000"),
        ("/ui/apps/shop%2Fdb", "failed, and was rolled back"),
        ("/ui/apps/shop%2Fadmin", "Sleeping"),
        ("/ui/deployments", "do=pause&amp;app=%2Fshop%2Fsearch"),
        ("/ui/deployments", "step 1 of 2"),
        (
            PAGES[17],
            "do=rollback-project&amp;project=%2Fshop&amp;to=1",
        ),
        (PAGES[17], "The step /shop/migrate has failed."),
        ("/ui/jobs", "2026-12-18T01:30:00Z"),
        ("/ui/jobs/report", "exit status 3"),
        ("/ui/calendar", "1 failed, 11 runs to come"),
        ("/ui/graph", "report Failed, after export"),
        (PAGES[4], "at least 2 will be ready and up to 6 will run"),
        (PAGES[4], "A deployment is in progress"),
        (REVERT, "Changes instances from 2 to 3."),
        (REVERT, "Sets labels to"),
        (REVERT, "Changes env."),
        (REVERT, "Starts 1 instance of /shop/web."),
        ("/ui/apps/shop%2Fweb", "service ports</dt><dd><code>10000"),
        ("/ui/jobs/report", "Last run failed: exit"),
        ("/ui/search?q=shop", "href=\"/ui/apps/shop%2Fweb\""),
        ("/tepui/v1/search?q=expo", "/ui/jobs/export"),
        ("/ui/", "App /shop/search is waiting: No agent has"),
        ("/ui/", "Job report has failed: exit status 3"),
        ("/ui/apps", "Waiting <b>1</b>"),
        ("/ui/apps", "/ui/group?id=%2Fshop"),
        ("/ui/group?id=/shop", "href=\"/ui/apps/shop%2Fweb\""),
        ("/ui/apps/shop%2Fweb", "env, instances from 3 to 2, labels"),
        ("/ui/deployments", "replacing the instances of /shop/search"),
        (PAGES[4], "using up to 12 CPUs and 3 GiB"),
    ] {
        let (page, changes) = send(TestRequest::get(address));
        assert!(text(&page).contains(wanted), "{address}: {}", text(&page));
        assert_eq!(changes, []);
    }
    assert_eq!(
        instant("1970-01-01T00:00:00-01:00"),
        Some(Moment(3_600_000))
    );
    let empty = sample::cluster(Size::Empty);
    for (address, command) in [("/ui/apps", "service"), ("/tepui/v1/jobs", "cron")] {
        let shown = text(&TestRequest::get(address).answer(&empty));
        assert!(shown.contains(&format!("tepui {command} --master=10.0.0.2:5050")));
    }
}

#[test]
fn hostile_answers_stay_texts() {
    fn spoil(value: &mut Value) {
        match value {
            // The name of a variant is no text: with another, the whole answer is unreadable.
            Value::String(text) if ["App", "Pod", "Group", "StopsFirst"].contains(&&**text) => {}
            Value::String(text) if instant(text).is_none() => {
                text.push_str("\"'></textarea><script>alert(1)</script>\u{202e}\0");
            }
            Value::Number(number) if number.is_u64() => *value = json!(u32::MAX),
            Value::Array(items) => items.iter_mut().for_each(spoil),
            Value::Object(keys) => keys.values_mut().for_each(spoil),
            _ => {}
        }
    }
    let hostile = |call: &Call| {
        let mut reply = sample::reply(call);
        reply.body = match serde_json::from_slice::<Value>(&reply.body) {
            Ok(mut body) => {
                spoil(&mut body);
                body.to_string()
                    .replace("\"exit\":4294967295", "\"exit\":-1")
                    .into()
            }
            Err(_) => "link,<script>alert(1)\u{202e},\"b\nlink,\"b,<script>alert(1)\u{202e}".into(),
        };
        reply
    };
    let cluster = sample::cluster(Size::Well);
    for address in ["/ui/", "/ui/search?q=shop"] {
        let (page, _) = exchange(TestRequest::get(address), &cluster, hostile);
        check(address, &page);
        assert!(!text(&page).contains("<script>alert"), "{address}");
    }
    for address in PAGES {
        check(address, &send(TestRequest::get(address)).0);
        let (page, _) = exchange(TestRequest::get(address), &cluster, hostile);
        check(address, &page);
        assert!(!text(&page).contains("<script>alert"), "{address}");
        // An answer that the master cannot read would pass the checks above.
        if address.starts_with("/ui/apps") || address == "/ui/deployments" {
            assert_eq!(page.status, 200, "{address}");
            assert!(text(&page).contains("alert(1)"), "{address}");
        }
        for body in ["", "7", "{\"app\":7,\"jobs\":\"private\"}", "<html>private"] {
            let status = 200;
            let body = body.as_bytes();
            let strange = |_: &Call| Reply {
                status,
                body: body.to_vec(),
            };
            let (page, _) = exchange(TestRequest::get(address), &cluster, strange);
            assert!(page.status == 502 || address == "/ui/graph", "{address}");
            assert!(!text(&page).contains("private"), "{address}");
        }
    }
}

#[test]
fn the_overview_and_the_search_do_without_schedulers() {
    let cluster = sample::cluster(Size::Well);
    for address in ["/ui/", "/ui/search?q=report"] {
        let asked = TestRequest::get(address).send(&cluster, None);
        assert!(matches!(asked, Answer::Needs(Need::Calls(calls)) if calls.is_optional));
        let silent = Given::Replies(vec![Err("silent".into()), Err("silent".into())]);
        let Answer::Done(page) = TestRequest::get(address).send(&cluster, Some(&silent)) else {
            panic!("{address} asks again")
        };
        check(address, &page);
        assert!(text(&page).contains("The jobs are left out"), "{address}");
    }
    // If the app scheduler returns an error, the job scheduler's reply must still be read and
    // shown.
    let locked = |call: &Call| match sample::asked::<ListApps>(call).is_some() {
        true => Reply {
            status: 401,
            ..Reply::default()
        },
        false => sample::reply(call),
    };
    let page = text(&exchange(TestRequest::get("/ui/"), &cluster, locked).0);
    assert!(page.contains("requires a password") && page.contains("Job report has failed"));
}

#[test]
fn the_editor_begins_with_the_id_and_refuses_misspelled_keys() {
    let definition = encoded(r#"{"id":"new","cpu":2,"mem":1}"#);
    let form = format!("definition={definition}&step=review");
    let page = text(&send(TestRequest::post("/ui/define/app", &form)).0);
    assert!(page.contains("cpu is unknown: an app has no such setting."));
    assert!(page.contains("{\n  &quot;id&quot;: &quot;new&quot;,\n  &quot;mem"));
}

#[test]
fn the_editor_keeps_yaml_as_it_was_typed_until_a_field_changes() {
    let edit = |definition: &str, fields: &str| {
        let form = format!("definition={}&{fields}", encoded(definition));
        let view = send(TestRequest::post("/tepui/v1/define/app", &form)).0;
        serde_json::from_slice::<Value>(&view.body).unwrap()
    };
    let typed = "id: new # 5 €\nimage: web:1\nport: 80\nmem: 1Gi\n";
    assert_eq!(edit(&typed.replace('\n', "\r\n"), "")["text"], typed);
    let edited = edit(typed, "image=web:2&was-image=web:1&canaries=1");
    let wanted = "id: new\nimage: web:2\nport: 80\nmem: 1Gi\nrollout:\n  canaries: 1\n";
    assert_eq!(edited["text"], wanted);
    // This edit concerns what `port` stands for, so the short keys are expanded.
    let edited = edit(typed, "mapped=80+443&was-mapped=80");
    let edited = edited["text"].as_str().unwrap();
    assert!(
        edited.contains("containerPort: 443") && !edited.contains("\nport:"),
        "{edited}"
    );
    let two = edit("id: a\n---\nid: b\n", "")["problem"].to_string();
    assert!(two.contains("exactly one definition"), "{two}");
}

#[test]
fn a_short_version_selects_the_same_rollback() {
    let version = "2026-12-09T09:30:00.000Z";
    let short = tepui_api::schedulers::short_version(version);
    let form = send(TestRequest::get(&REVERT.replace(version, &short))).0;
    assert!(text(&form).contains(&format!("to version {short}?")));
    let (_, changes) = send(TestRequest::post("/ui/change", &hidden(&form)));
    assert_eq!(ordered(&changes)["version"], short);
    let unknown = send(TestRequest::get(&REVERT.replace(version, "v000000"))).0;
    assert!(text(&unknown).contains("/shop/web has no version v000000"));
}

#[test]
fn a_preview_names_what_a_definition_leaves_out() {
    let app = json!({ "id": "/shop/web", "cmd": "x", "cpus": 1, "env": {} });
    let body = json!({ "do": "put-app", "definition": app, "dry_run": true }).to_string();
    let preview = text(&send(TestRequest::post("/tepui/v1/change", &body)).0);
    for wanted in ["Changes env.MODE.", "Removes healthChecks"] {
        assert!(preview.contains(wanted), "{preview}");
    }
}

#[test]
fn a_framework_cannot_take_over_or_choose_a_path() {
    let mut cluster = sample::cluster(Size::Well);
    let real = cluster.framework("d3f1-0000").unwrap().clone();
    cluster.put_framework(Framework {
        id: "a-later-one".into(),
        registered_at: sample::NOW,
        webui_url: "http://10.0.0.2:5050/teardown?x=:1".into(),
        ..real
    });
    let asked = TestRequest::get("/ui/apps").send(&cluster, None);
    let is_real = |address: &str| address == "marathon.example:8080";
    assert!(matches!(asked, Answer::Needs(Need::Calls(calls)) if is_real(&calls.address)));
    let asked = TestRequest::get("/ui/apps?framework=a-later-one").send(&cluster, None);
    assert!(matches!(asked, Answer::Done(response) if response.status == 502));
}

#[test]
fn only_a_confirmed_form_changes_something() {
    let address = "/ui/change?do=destroy&app=/shop/web&confirmed=yes&typed=/shop/web";
    assert_eq!(send(TestRequest::post(address, "")).1, []);
    let fields = hidden(&send(TestRequest::get(address)).0);
    let post = |body: String| send(TestRequest::post("/ui/change", &body));
    let (page, changes) = post(format!("{fields}typed=web"));
    assert_eq!((page.status, changes), (400, vec![]));
    let (page, changes) = post(format!("expect=old&{fields}typed=/shop/web"));
    assert_eq!((page.status, changes), (409, vec![]));
    let (page, changes) = post(format!("{fields}typed=/shop/web"));
    assert_eq!(page.header("location"), Some("/ui/apps"));
    assert_eq!(
        ordered(&changes),
        json!({ "do": "destroy", "app": "/shop/web" })
    );
    let event = changes[0].event(&sample::reply(&changes[0]));
    assert_eq!(event.as_deref(), Some("Destroyed app /shop/web."));
}

#[test]
fn a_change_needs_the_right_to_its_object() {
    struct OnlyWeb;
    impl Policy for OnlyWeb {
        fn may(&self, _: &Caller, verb: Verb, object: &Object) -> bool {
            verb.name().starts_with("view_") || *object == Object::App("/shop/web".into())
        }
    }
    for (body, status) in [
        (r#"{"do":"restart","app":"shop/web"}"#, 200),
        (r#"{"do":"restart","app":"/shop/search","force":true}"#, 403),
        (r#"{"do":"put-group","definition":{"id":"/shop/web"}}"#, 403),
        (r#"{"do":"cancel","deployment":"d-1"}"#, 403),
        (r#"{"do":"run-job","job":"export"}"#, 403),
    ] {
        let (answer, changes) = send(TestRequest {
            policy: &OnlyWeb,
            ..TestRequest::post("/tepui/v1/change", body)
        });
        assert_eq!(answer.status, status, "{body}");
        assert_eq!(changes.len(), usize::from(status == 200), "{body}");
    }
}

#[test]
fn the_editor_merges_the_fields_that_changed_into_the_json() {
    let definition = json!({
        "id": "/shop/web", "cpus": 4, "env": { "A": "1\u{200d}" }, "killSelection": "OLDEST_FIRST",
        "portDefinitions": [{ "port": 1, "name": "a" }, { "port": 2, "name": "b" }],
        "healthChecks": [{ "protocol": "HTTP", "path": "/" }],
    });
    let form = format!(
        "definition={}&cpus=2&was-cpus=2&mem=64&image=nginx&ports=2&was-ports=1+2&was-health=HTTP\
         &constraints=rack:LIKE:a:b%0D%0Ahostname:UNIQUE",
        encoded(&definition.to_string())
    );
    let wanted = json!({
        "id": "/shop/web", "cpus": 4, "env": { "A": "1\u{200d}" }, "killSelection": "OLDEST_FIRST",
        "portDefinitions": [{ "port": 2, "name": "b" }], "mem": 64,
        "container": { "type": "MESOS", "docker": { "image": "nginx" } }, "conventions": "inherit",
        "constraints": [["rack", "LIKE", "a:b"], ["hostname", "UNIQUE"]],
    });
    let (review, changes) = send(TestRequest::post(
        "/ui/define/app",
        &format!("{form}&step=review"),
    ));
    assert!(text(&review).contains("Changes cpus from 2 to 4."));
    assert_eq!(changes, []);
    let (_, changes) = send(TestRequest::post("/ui/change", &hidden(&review)));
    assert_eq!(ordered(&changes)["definition"], wanted);
    for (address, form, problem) in [
        ("app", "definition={&id=kept", "The JSON is invalid"),
        ("app", "definition={}&id=kept&cpus=many", "a number of CPUs"),
        (
            "job",
            "definition={}&name=kept&schedule=never",
            "not a schedule",
        ),
    ] {
        let address = format!("/ui/define/{address}");
        let form = format!("{form}&step=review");
        let page = text(&send(TestRequest::post(&address, &form)).0);
        assert!(page.contains(problem) && page.contains("value=\"kept\""));
    }
}
