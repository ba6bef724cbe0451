//! Tests the pages of secrets, principals, tokens and the audit log, with sample replies.

use crate::crawl::check;
use crate::{TestRequest, text};
use serde_json::{Value, json};
use tepui_api::model::Cluster;
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::secrets::{ListSecretUses, SecretUse, SecretUses, UserKind};
use tepui_api::schedulers::{Call, Reply};
use tepui_api::{Answer, Given, Need, Response, ServerCall};

const HOSTILE: &str = "<script>alert(1)</script>\u{202e}";

/// Runs a request to completion. Returns the response, and the calls that would change something.
pub fn exchange(
    asked: TestRequest<'_>,
    cluster: &Cluster,
    reply: impl Fn(&ServerCall) -> Result<Reply, String>,
) -> (Response, Vec<Call>) {
    let mut replies = Vec::new();
    let mut changes = Vec::new();
    for _ in 0..4 {
        match asked.send(cluster, Some(&Given::Replies(replies.clone()))) {
            Answer::Done(response) => return (response, changes),
            Answer::Needs(Need::Requests(calls)) => {
                replies.extend(calls.iter().map(&reply));
                let calls = calls.into_iter().map(|one| one.call);
                changes.extend(calls.filter(|call| call.method != "GET"));
            }
            Answer::Needs(need) => panic!("{need:?}"),
        }
    }
    panic!("{} has no end", asked.address)
}

/// Replies as the servers of a cluster would, with malicious strings.
pub fn reply(asked: &ServerCall) -> Result<Reply, String> {
    let body = match asked.call.path.split('?').next().unwrap_or_default() {
        "/security/secrets" => json!({
            "stamp": "", "is_open": false,
            "secrets": [{ "name": "shop/db", "version": 1, "changed": 1 }],
        }),
        "/security/principals" => json!([{
            "name": HOSTILE, "has_password": true, "rights": { "may": ["run"], "apps": [HOSTILE] },
        }]),
        "/security/tokens" => json!([{
            "id": "01", "purpose": "agent", "created": 1, "expires": u64::MAX, "note": HOSTILE,
        }]),
        "/security/audit" => json!([
            { "time": 1, "principal": HOSTILE, "object": "app /old", "status": 200 },
            { "time": u64::MAX, "object": HOSTILE, "status": 403, "refusal": HOSTILE },
        ]),
        path if path.starts_with("/security/") => json!({}),
        _ => return Ok(sample::reply(&asked.call)),
    };
    Ok(ok(&body))
}

fn ok(body: &Value) -> Reply {
    Reply {
        status: 200,
        body: body.to_string().into_bytes(),
    }
}

fn send(asked: TestRequest<'_>) -> (Response, Vec<Call>) {
    exchange(asked, &sample::cluster(Size::Well), reply)
}

#[test]
fn only_a_submitted_and_confirmed_form_changes_something() {
    for address in [
        "/ui/secrets/set?name=shop/db&value=a",
        "/ui/secrets/delete?name=shop/db&typed=shop/db&confirmed=yes",
        "/ui/principals/add?name=eve&may=admin",
        "/ui/tokens/add?for=master",
        "/ui/tokens/delete?id=01&confirmed=yes",
    ] {
        let (page, changes) = send(TestRequest::get(address));
        check(address, &page);
        assert_eq!(changes, [], "{address}");
        assert_eq!(send(TestRequest::post(address, "")).1, [], "{address}");
    }
    let delete = |body| send(TestRequest::post("/ui/secrets/delete?name=/shop/db", body)).1;
    assert_eq!(delete("confirmed=yes&typed=shop"), []);
    let changes = delete("confirmed=yes&typed=shop/db");
    assert_eq!(changes[0].body, r#"{"name":"shop/db"}"#);
}

#[test]
fn the_forms_are_also_served_under_the_prefix_of_the_api() {
    let (page, _) = send(TestRequest::get("/tepui/v1/secrets/set"));
    assert_eq!(page.status, 200);
    assert!(String::from_utf8_lossy(&page.body).contains("<form"));
    let address = "/tepui/v1/secrets/delete?name=/shop/db";
    let (_, changes) = send(TestRequest::post(address, "confirmed=yes&typed=shop/db"));
    assert_eq!(changes[0].body, r#"{"name":"shop/db"}"#);
}

#[test]
fn a_page_names_the_servers_that_it_could_not_read() {
    let cluster = sample::cluster(Size::Well);
    let only_leader = |asked: &ServerCall| match *asked.address == *cluster.about.address {
        true => reply(asked),
        false => Err(String::from("refused")),
    };
    for (address, parts) in [
        ("/ui/secrets", ["shop/db", "may have more users"]),
        ("/ui/audit", ["app /old", "marathon.example:8080"]),
    ] {
        let (page, _) = exchange(TestRequest::get(address), &cluster, only_leader);
        check(address, &page);
        let page = text(&page);
        assert!(parts.iter().all(|part| page.contains(part)), "{page}");
    }
}

#[test]
fn the_users_of_a_secret_link_to_their_pages() {
    let cluster = sample::cluster(Size::Well);
    let user = |kind, name: &str| SecretUse {
        secret: String::from("shop/db"),
        kind,
        name: name.into(),
        is_certificate: false,
    };
    for is_complete in [true, false] {
        let with_users = |asked: &ServerCall| {
            let uses = vec![
                user(UserKind::App, "/shop/web"),
                user(UserKind::Job, "last"),
                user(UserKind::Submission, "4711"),
            ];
            let answer = |_: ListSecretUses| Some(SecretUses { uses, is_complete });
            sample::answer(&asked.call, answer).map_or_else(|| reply(asked), Ok)
        };
        let (page, _) = exchange(TestRequest::get("/ui/secrets?q=LAST"), &cluster, with_users);
        let page = text(&page);
        for link in ["apps/shop%2Fweb", "jobs/last", "queue/4711"] {
            assert!(page.contains(&format!("/ui/{link}?framework=")), "{page}");
        }
        assert_eq!(page.contains("may have more users"), !is_complete);
    }
}

#[test]
fn the_list_of_tasks_starts_with_the_live_ones() {
    let cluster = sample::cluster(Size::Small);
    let view = |address| -> Value {
        serde_json::from_slice(&TestRequest::get(address).answer(&cluster).body).unwrap()
    };
    let ids = |address| -> Vec<Value> {
        let items = view(address)["items"].as_array().unwrap().clone();
        items.iter().map(|task| task["task_id"].clone()).collect()
    };
    let live = ids("/tepui/v1/tasks?q=live:yes&limit=1000");
    let ended = ids("/tepui/v1/tasks?q=live:no&limit=1000");
    assert!(!live.is_empty() && !ended.is_empty());
    let sorted = ids("/tepui/v1/tasks?sort=-live&limit=1000");
    assert_eq!(sorted, [live, ended].concat()[..sorted.len()]);
    let page = text(&TestRequest::get("/ui/tasks").answer(&cluster));
    let explicit = text(&TestRequest::get("/ui/tasks?sort=-live").answer(&cluster));
    let rows = |page: &str| {
        page.lines()
            .filter(|line| line.contains("<tr data-id"))
            .collect::<String>()
    };
    assert_eq!(rows(&page), rows(&explicit));
}
