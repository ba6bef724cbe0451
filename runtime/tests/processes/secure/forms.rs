//! Tests forms of the web UI that are sent late, or more than once.

use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::thread;
use tepui_api::encoded;
use tepui_testkit::http::Response;

/// The text between `start` and the next `end`.
fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("{text}"));
    rest.split_once(end).unwrap().0
}

fn unescaped(html: &str) -> String {
    let text = html.replace("&quot;", "\"").replace("&#39;", "'");
    let text = text.replace("&lt;", "<").replace("&gt;", ">");
    text.replace("&amp;", "&")
}

/// The page's hidden fields and its definition, as a browser submits them. It omits the fields
/// `was-..`, so that the editor's other fields count as unchanged.
fn fields(page: &Response) -> String {
    let page = page.text();
    let mut body = String::new();
    for input in page.split("<input type=\"hidden\"").skip(1) {
        let name = between(input, "name=\"", "\"");
        if !name.starts_with("was-") {
            let value = unescaped(between(input, "value=\"", "\""));
            body += &format!("{name}={}&", encoded(&value));
        }
    }
    if let Some((_, rest)) = page.split_once("<textarea name=\"definition\"") {
        let text = unescaped(between(rest, ">", "</textarea>"));
        body += &format!("definition={}&", encoded(&text));
    }
    body
}

fn open(cluster: &SecureCluster, path: &str) -> Response {
    until("the page opens", || {
        let page = cluster.operator().get(cluster.master(), path);
        (page.status == 200 && page.text().contains("<form method=\"post\"")).then_some(page)
    })
}

fn submit(cluster: &SecureCluster, path: &str, body: &str) -> Response {
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    (cluster.operator()).send(cluster.master(), "POST", path, &form, body.as_bytes())
}

fn double_click(cluster: &SecureCluster, path: &str, body: &str) -> [Response; 2] {
    let operator = cluster.operator();
    let master = cluster.master();
    let form = [("Content-Type", "application/x-www-form-urlencoded")];
    let click = || operator.send(master, "POST", path, &form, body.as_bytes());
    thread::scope(|scope| [scope.spawn(click), scope.spawn(click)].map(|one| one.join().unwrap()))
}

fn view(cluster: &SecureCluster, path: &str) -> Value {
    let answer = cluster.operator().get(cluster.master(), path);
    answer.expect(200).json()
}

fn put(cluster: &SecureCluster, kind: &str, definition: &Value) {
    let change = json!({ "do": kind, "definition": definition, "force": true });
    until("the scheduler accepts the definition", || {
        let operator = cluster.operator();
        let answer = operator.post(cluster.master(), "/tepui/v1/change", &change);
        (answer.status == 200).then_some(())
    });
}

fn a_project_is_rolled_back_once(cluster: &SecureCluster) {
    until("the scheduler is found", || {
        cluster.run(&["apps"]).status.success().then_some(())
    });
    let file = cluster.path("shop.json");
    for cmd in ["true one", "true two"] {
        let step = json!({ "id": "migrate", "step": true, "cmd": cmd, "cpus": 0.1, "mem": 32 });
        std::fs::write(&file, json!({ "id": "/shop", "apps": [step] }).to_string()).unwrap();
        cluster.says(&["run", file.to_str().unwrap(), "--yes"]);
    }
    let page = open(cluster, "/ui/change?do=rollback-project&project=/shop&to=1");
    let text = page.text();
    assert!(text.contains("this step has run since release 1"), "{text}");
    for answer in double_click(cluster, "/ui/change", &fields(&page)) {
        answer.expect(303);
    }
    let listed = view(cluster, "/tepui/v1/releases?project=/shop");
    let newest = &listed["items"][0];
    assert_eq!(newest["number"], 3);
    assert_eq!(newest["restores"], 1);
    assert!(newest["author"].is_string(), "{newest}");
}

#[test]
fn a_double_click_or_a_reload_has_one_effect() {
    let cluster = SecureCluster::start(&[]);
    a_project_is_rolled_back_once(&cluster);

    // No agent can start this job, so all its runs stay listed.
    let job = json!({
        "name": "j", "command": "x", "cpus": 640, "manual": true, "concurrent": true,
    });
    put(&cluster, "put-job", &job);
    let body = fields(&open(&cluster, "/ui/change?do=run-job&job=j"));
    for answer in double_click(&cluster, "/ui/change", &body) {
        answer.expect(303);
    }
    let runs = view(&cluster, "/tepui/v1/jobs/j")["runs"].take();
    assert_eq!(runs.as_array().unwrap().len(), 1, "{runs}");

    let body = fields(&open(&cluster, "/ui/tokens/add")) + "for=agent&note=clicked";
    let pages = double_click(&cluster, "/ui/tokens/add", &body);
    let [first, second] = pages.map(|page| page.expect(200).text());
    let token = |page| between(page, "class=\"command issued\">", "<");
    assert_eq!(token(&first), token(&second));
    let reloaded = until("a reload no longer shows the token", || {
        let page = submit(&cluster, "/ui/tokens/add", &body);
        assert_eq!(view(&cluster, "/tepui/v1/tokens?q=clicked")["total"], 1);
        (page.status != 200).then_some(page)
    });
    assert!(reloaded.expect(409).text().contains("already sent"));
}

#[test]
fn an_edit_keeps_what_another_user_has_changed_meanwhile() {
    let cluster = SecureCluster::start(&[]);
    let mut app = json!({ "id": "/web", "cmd": "x", "cpus": 640, "mem": 32, "instances": 0 });
    put(&cluster, "put-app", &app);
    let editor = "/ui/define/app?app=/web";
    let edit = fields(&open(&cluster, editor)) + "mem=64&step=review";
    app["env"] = json!({ "THEIRS": "1" });
    put(&cluster, "put-app", &app);
    let review = submit(&cluster, editor, &edit).expect(200);
    let text = review.text();
    assert!(text.contains("user has changed env.THEIRS"), "{text}");

    // Another change arrives between the preview and its confirmation.
    cluster.says(&["scale", "/web", "3", "--yes", "--force", "--no-wait"]);
    let stale = submit(&cluster, "/ui/change", &fields(&review)).expect(409);
    let again = unescaped(between(
        &stale.text(),
        "<form method=\"post\" action=\"",
        "\"",
    ));
    let review = submit(&cluster, &again, &(fields(&stale) + "step=review")).expect(200);
    submit(&cluster, "/ui/change", &fields(&review)).expect(303);
    let stored = view(&cluster, "/tepui/v1/apps/web")["definition"].take();
    assert_eq!(stored["mem"].as_f64(), Some(64.0));
    assert_eq!(stored["instances"], 3);
    assert_eq!(stored["env"], app["env"]);

    let mut job = json!({ "name": "j", "command": "x", "manual": true });
    put(&cluster, "put-job", &job);
    let editor = "/ui/define/job?job=j";
    let edit = fields(&open(&cluster, editor)) + "env=MINE%3D1&step=review";
    job["env"] = json!({ "THEIRS": "1" });
    job["disabled"] = json!(true);
    put(&cluster, "put-job", &job);
    let review = submit(&cluster, editor, &edit).expect(200);
    submit(&cluster, "/ui/change", &fields(&review)).expect(303);
    let stored = view(&cluster, "/tepui/v1/jobs/j")["definition"].take();
    assert_eq!(stored["disabled"], true, "{stored}");
    let variables = stored["environmentVariables"].as_array().unwrap();
    assert_eq!(variables.len(), 2, "{stored}");
}
