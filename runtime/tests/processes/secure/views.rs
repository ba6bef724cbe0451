//! What principals can see and change at a master: Mesos' APIs, the web UI, and its login.

use crate::browser::{has_browser, scripts};
use crate::support::client::Exchange;
use crate::support::framework::{Framework, amount, task};
use crate::support::secure::SecureCluster;
use crate::support::until;
use serde_json::{Value, json};
use std::process::Command;
use tepui_testkit::identity::Identity;

/// The id of another framework's task that imitates the task of an app in `/shop`.
const POSER: &str = "shop_poser.00000000-0000-0000-0000-000000000000";

const IN_JSON: (&str, &str) = ("Content-Type", "application/json");
const IN_FORM: (&str, &str) = ("Content-Type", "application/x-www-form-urlencoded");

/// Starts a cluster with the apps `/shop/web` and `/bank/db`. Also returns a token that has
/// permissions only for the apps under `/shop`.
fn start() -> (SecureCluster, String) {
    let cluster = SecureCluster::start(&["--set=agent.task_users=root"]);
    for id in ["/bank/db", "/shop/web"] {
        add_app(&cluster, id);
    }
    let shop = cluster.principal("shop", &json!({ "may": ["run"], "apps": ["/shop/%"] }));
    (cluster, shop)
}

/// Creates the app `id` as the operator, and waits until its task is running.
fn add_app(cluster: &SecureCluster, id: &str) {
    let app = json!({ "id": id, "cmd": "echo hello; sleep 1000", "cpus": 0.1, "mem": 32 });
    let operator = cluster.operator();
    let added = operator.post(cluster.service(), "/v2/apps", &app);
    added.expect(201);
    running(cluster, &id[1..].replace('/', "_"));
}

/// Returns the framework id and task id of the running task whose id starts with `start`.
fn running(cluster: &SecureCluster, start: &str) -> [String; 2] {
    until("the task runs", || {
        let all = cluster.operator().get(cluster.master(), "/tasks").json();
        let mut tasks = all["tasks"].as_array()?.iter();
        let is_it = |id: &Value| id.as_str().unwrap().starts_with(start);
        let found = tasks.find(|one| is_it(&one["id"]) && one["state"] == "TASK_RUNNING")?;
        Some(["framework_id", "id"].map(|key| found[key].as_str().unwrap().to_owned()))
    })
}

/// The status and the text of the answer to a path, or to a call of the v1 API such as `GET_STATE`.
fn view(who: &Identity, at: &str, what: &str) -> (u16, String) {
    let answer = match what.starts_with('/') {
        true => who.get(at, what),
        false => who.post(at, "/api/v1", &json!({ "type": what, "get_metrics": {} })),
    };
    (answer.status, answer.text())
}

struct Teams {
    cluster: SecureCluster,
    /// May run the apps below `/shop`.
    shop: Identity,
    /// A principal with the `operate` permission for the role `crawl`.
    crawl: Identity,
    framework: Framework,
}

#[test]
fn principals_see_and_change_only_what_is_theirs() {
    let (cluster, shop) = start();
    let crawl = cluster.principal("ana", &json!({ "may": ["operate"], "roles": ["crawl"] }));
    let info = json!({ "user": "root", "name": "spider", "role": "crawl" });
    let mut framework = Framework::subscribe_as(&cluster.operator(), cluster.master(), &info);
    let mut resources = [amount("cpus", 0.1), amount("mem", 32.0)];
    for resource in &mut resources {
        resource["allocation_info"] = json!({ "role": "crawl" });
    }
    framework.launch(&[task(POSER, "sleep 1000", &resources)]);
    framework.until(POSER, "TASK_RUNNING");
    assert_eq!(framework.call("SUPPRESS", json!({})), 202);
    let weights = json!({ "type": "UPDATE_WEIGHTS", "update_weights": { "weight_infos": [
        { "role": "crawl", "weight": 2 }, { "role": "bank", "weight": 3 },
    ] } });
    let operator = cluster.operator();
    operator
        .post(cluster.master(), "/api/v1", &weights)
        .expect(200);
    let quota = json!({ "role": "bank", "guarantee": [amount("cpus", 0.5)] });
    operator
        .post(cluster.master(), "/quota", &quota)
        .expect(200);
    let teams = Teams {
        shop: cluster.bearer(&shop),
        crawl: cluster.bearer(&crawl),
        cluster,
        framework,
    };
    reserve(&teams);
    views_are_filtered(&teams);
    the_export_is_filtered(&teams);
    acls_filter_by_user(&teams);
    views_of_the_master_are_refused(&teams);
    sandboxes_belong_to_their_apps(&teams);
    links_do_not_lead_into_other_sandboxes(&teams);
    changes_require_a_permission_on_their_object(&teams);
    the_stream_is_filtered(&teams);
    tasks_are_killed_by_their_own_team(&teams);
}

fn reserve(teams: &Teams) {
    let master = teams.cluster.master();
    let operator = teams.cluster.operator();
    let agent = operator.get(master, "/slaves").json()["slaves"][0]["id"].clone();
    let reserve = |who: &Identity, role: &str, principal: &str| {
        let mut disk = amount("disk", 10.0);
        disk["reservations"] = json!([{ "type": "DYNAMIC", "role": role, "principal": principal }]);
        let part = json!({ "agent_id": { "value": agent }, "resources": [disk] });
        let call = json!({ "type": "RESERVE_RESOURCES", "reserve_resources": part });
        who.post(master, "/api/v1", &call).status
    };
    assert_eq!(reserve(&teams.crawl, "bank", "ana"), 403);
    assert_eq!(reserve(&teams.crawl, "crawl", "operator"), 403);
    assert_eq!(reserve(&teams.crawl, "crawl", "ana"), 202);
    assert_eq!(reserve(&operator, "bank", "operator"), 202);
}

fn views_are_filtered(teams: &Teams) {
    let master = teams.cluster.master();
    let operator = teams.cluster.operator();
    let of_tasks = "/state /tasks /frameworks GET_STATE GET_TASKS /tepui/v1/tasks /ui/tasks \
                    /tepui/v1/search?q=state:running";
    let of_roles = "/roles /weights /slaves /state-summary /metrics/snapshot /metrics GET_ROLES \
                    GET_WEIGHTS GET_AGENTS GET_METRICS /tepui/v1/roles /stats.json";
    let others = "/quota GET_QUOTA /tepui/v1/timeline /tepui/v1/apps /ui/apps";
    let lists = [of_tasks, of_roles, others].map(str::split_whitespace);
    for (list, names) in lists.into_iter().enumerate() {
        for what in names {
            until(what, || {
                view(&operator, master, what)
                    .1
                    .contains("bank")
                    .then_some(())
            });
            let (status, shop) = view(&teams.shop, master, what);
            assert_eq!(status, 200, "{what}: {shop}");
            for hidden in ["bank", "crawl", "spider", "poser"] {
                assert!(!shop.contains(hidden), "{what} shows {hidden}: {shop}");
            }
            let (_, crawl) = view(&teams.crawl, master, what);
            for hidden in ["bank", "shop_web"] {
                assert!(!crawl.contains(hidden), "{what} shows {hidden}: {crawl}");
            }
            match list {
                0 => assert!(shop.contains("shop_web") && crawl.contains(POSER), "{what}"),
                1 => assert!(crawl.contains("crawl"), "{what}: {crawl}"),
                _ => {}
            }
        }
    }
    assert_eq!(teams.shop.get(master, "/state").json()["flags"], json!({}));
    let why = |app: &str| view(&teams.shop, master, &format!("/tepui/v1/why?app={app}")).0;
    let [own, other] = ["shop_web", "bank_db"].map(|start| running(&teams.cluster, start));
    assert_eq!([why(&own[1]), why(&other[1])], [200, 400]);
}

fn the_export_is_filtered(teams: &Teams) {
    let exported = |who: &Identity| {
        let document = who.get(teams.cluster.master(), tepui_export::PATH).json();
        let export = tepui_export::file::read(&document).unwrap();
        let tasks = export.frameworks.iter().flat_map(|one| &one.tasks);
        let used = tasks
            .map(|task| &task.resources)
            .chain(export.agents.values().map(|agent| &agent.load));
        let cpus: i64 = used.map(|all| all.scalar("cpus").milli()).sum();
        let bytes = tepui_core::wire::encode(&export);
        (String::from_utf8_lossy(&bytes).into_owned(), cpus)
    };
    let (all, used) = exported(&teams.cluster.operator());
    assert!(all.contains("/bank/db") && all.contains(POSER) && !all.contains("sleep 1000"));
    let (own, used_by_all) = exported(&teams.shop);
    assert!(own.contains("/shop/web"));
    for hidden in ["bank", "crawl", "spider", "poser"] {
        assert!(!own.contains(hidden), "{hidden} is shown: {own:?}");
    }
    assert_eq!(used_by_all, used, "hidden work remains as load");
    let copy = tempfile::NamedTempFile::new().unwrap();
    let document = teams.shop.get(teams.cluster.master(), tepui_export::PATH);
    std::fs::write(&copy, document.text()).unwrap();
    let answer = |change: &str| {
        let mut rehearse = crate::support::tepui();
        rehearse.args(["rehearse", "--runs=1", change, "--from"]);
        String::from_utf8(rehearse.arg(copy.path()).output().unwrap().stdout).unwrap()
    };
    let restarted = answer("--restart=/shop/web");
    assert!(restarted.starts_with("Fits."), "{restarted}");
}

fn acls_filter_by_user(teams: &Teams) {
    for (user, sees) in [("root", true), ("www", false)] {
        let rules = json!([
            { "action": "view_tasks", "objects": [user], "allows": true },
            { "action": "view_tasks", "objects": null, "allows": false },
        ]);
        let permissions =
            json!({ "may": ["view"], "acls": { "rules": rules, "permissive": true } });
        let who = teams
            .cluster
            .bearer(&teams.cluster.principal(user, &permissions));
        for what in ["/tasks", "/tepui/v1/tasks"] {
            let (status, text) = view(&who, teams.cluster.master(), what);
            assert_eq!(
                (status, text.contains(POSER)),
                (200, sees),
                "{user}: {what}"
            );
        }
    }
}

fn views_of_the_master_are_refused(teams: &Teams) {
    let cluster = &teams.cluster;
    let master = teams.cluster.master();
    let all = "/flags /master/flags /masters/registry /debug/invariants /files/debug \
               /logging/toggle /tepui/v1/history GET_FLAGS";
    for what in all.split_whitespace() {
        assert_eq!(view(&cluster.operator(), master, what).0, 200, "{what}");
        assert_eq!(view(&teams.crawl, master, what).0, 403, "{what}");
        assert_eq!(view(&cluster.anonymous(), master, what).0, 401, "{what}");
    }
    let monitor = cluster.bearer(&cluster.principal("grafana", &json!({ "may": ["metrics"] })));
    assert!(
        view(&monitor, master, "/metrics/snapshot")
            .1
            .contains("spider")
    );
    for what in [
        "/state",
        "GET_STATE",
        "SUBSCRIBE",
        "/ui/",
        "/tepui/v1/agents",
    ] {
        assert_eq!(view(&monitor, master, what).0, 403, "{what}");
    }
}

fn sandboxes_belong_to_their_apps(teams: &Teams) {
    let log = |start: &str| {
        let [framework, id] = running(&teams.cluster, start);
        let path = format!("/tepui/v1/tasks/{framework}/{id}/log");
        view(&teams.shop, teams.cluster.master(), &path)
    };
    until("it has written", || {
        log("shop_web").1.contains("hello").then_some(())
    });
    assert_eq!([log("bank_db").0, log(POSER).0], [404, 404]);
}

fn links_do_not_lead_into_other_sandboxes(teams: &Teams) {
    let cluster = &teams.cluster;
    let operator = teams.cluster.operator();
    let [_, other] = running(cluster, "bank_db");
    let cmd = format!("ln -s ../../../{other}/runs/latest link; sleep 1000");
    let app = json!({ "id": "/shop/link", "cmd": cmd, "cpus": 0.1, "mem": 32 });
    let added = operator.post(cluster.service(), "/v2/apps", &app);
    added.expect(201);
    let [framework, id] = running(cluster, "shop_link");
    for (what, shown) in [
        ("log?path=link/stdout", "hello"),
        ("download?path=link/stdout", "hello"),
        ("files?path=link", "stdout"),
    ] {
        let path = format!("/tepui/v1/tasks/{framework}/{id}/{what}");
        let is_shown = |who| view(who, cluster.master(), &path).1.contains(shown);
        until(what, || is_shown(&operator).then_some(()));
        assert!(!is_shown(&teams.shop), "{what}");
    }
}

fn changes_require_a_permission_on_their_object(teams: &Teams) {
    let master = teams.cluster.master();
    let operator = teams.cluster.operator();
    let agent = operator.get(master, "/slaves").json()["slaves"][0]["id"].clone();
    let [marathon, _] = running(&teams.cluster, "shop_web");
    let call = |kind: &str, part: Value| {
        let call = json!({ "type": kind, kind.to_lowercase(): part });
        ("/api/v1", call)
    };
    let weights = |roles: &[&str]| {
        let each = roles
            .iter()
            .map(|role| json!({ "role": role, "weight": 5 }));
        call(
            "UPDATE_WEIGHTS",
            json!({ "weight_infos": each.collect::<Value>() }),
        )
    };
    let act = |body: Value| ("/tepui/v1/act", body);
    for (path, body) in [
        weights(&["crawl", "bank"]),
        call("REMOVE_QUOTA", json!({ "role": "bank" })),
        call("DRAIN_AGENT", json!({ "agent_id": { "value": agent } })),
        call("TEARDOWN", json!({ "framework_id": { "value": marathon } })),
        ("/quota", json!({ "role": "other", "guarantee": [] })),
        ("/maintenance/schedule", json!({})),
        ("/masters", json!({ "remove": { "id": 1 } })),
        act(json!({ "do": "weight", "role": "bank", "weight": 5 })),
        act(json!({ "do": "schedule", "windows": [] })),
        act(json!({ "do": "teardown", "framework": marathon })),
        act(json!({ "do": "forget-scheduler", "name": "cron/chronos" })),
        (
            "/tepui/v1/change",
            json!({ "do": "destroy", "app": "/bank/db" }),
        ),
    ] {
        for who in [&teams.shop, &teams.crawl] {
            assert_eq!(who.post(master, path, &body).status, 403, "{path} {body}");
        }
    }
    let (path, own) = weights(&["crawl"]);
    let claimed = [IN_JSON, ("x-tepui-user", "mallory")];
    let own = own.to_string();
    let sent = Exchange::begin_as(&teams.crawl, master, "POST", path, &claimed, own.as_bytes());
    assert_eq!(sent.status, 200);
    until("the timeline has the proven name", || {
        let (_, timeline) = view(&teams.crawl, master, "/tepui/v1/timeline");
        assert!(!timeline.contains("mallory"), "{timeline}");
        timeline.contains("role crawl to 5").then_some(())
    });
    let (_, audit) = view(&operator, master, "/security/audit?principal=ana");
    assert!(audit.contains("update_maintenance_schedules"), "{audit}");
}

fn the_stream_is_filtered(teams: &Teams) {
    let master = teams.cluster.master();
    let call = br#"{"type":"SUBSCRIBE"}"#;
    let mut stream = Exchange::begin_as(&teams.shop, master, "POST", "/api/v1", &[IN_JSON], call);
    for id in ["/bank/later", "/shop/later"] {
        add_app(&teams.cluster, id);
    }
    let mut seen = String::new();
    while !seen.contains("TASK_UPDATED") {
        seen += &stream.event().unwrap().to_string();
    }
    assert!(
        seen.contains("shop_web") && seen.contains("shop_later"),
        "{seen}"
    );
    assert!(!seen.contains("bank") && !seen.contains("poser"), "{seen}");
}

fn tasks_are_killed_by_their_own_team(teams: &Teams) {
    let master = teams.cluster.master();
    let kill = |who: &Identity, start: &str| {
        let [framework, task] = running(&teams.cluster, start);
        let act = json!({ "do": "kill", "tasks": [{ "framework": framework, "task": task }] });
        who.post(master, "/tepui/v1/act", &act).status
    };
    assert_eq!(kill(&teams.shop, "bank_db"), 403);
    assert_eq!(kill(&teams.shop, POSER), 403);
    assert_eq!(kill(&teams.crawl, "shop_web"), 403);
    assert_eq!(kill(&teams.shop, "shop_web"), 200);
    let teardown = format!("frameworkId={}", teams.framework.id).into_bytes();
    let sent = Exchange::begin_as(
        &teams.crawl,
        master,
        "POST",
        "/teardown",
        &[IN_FORM],
        &teardown,
    );
    assert_eq!(sent.status, 200);
}

/// Adds a second master, and returns the address of the one that does not lead.
fn follower(cluster: &mut SecureCluster) -> String {
    cluster.join("master", &["--set=agent.task_users=root"]);
    let leader = cluster.leader();
    let mut masters = cluster.hosts.iter().map(|host| host.master.clone());
    masters.find(|master| *master != leader).unwrap()
}

#[test]
fn a_follower_logs_in_and_forwards_the_permissions() {
    let (mut cluster, shop) = start();
    let at = follower(&mut cluster);
    let nobody = cluster.anonymous();
    let viewer = json!([{ "name": "bo", "rights": { "may": ["view"] }, "password": "p w" }]);
    cluster.post("/security/principals", &viewer);
    let send = |method, path, headers: &[(&str, &str)], body: &str| {
        Exchange::begin_as(&nobody, &at, method, path, headers, body.as_bytes()).finish()
    };
    let log_in = |form: &str| {
        // Retry, because on a loaded host the leader can take longer to hash the password than the
        // follower waits.
        let answer = until("the leader answers", || {
            Some(send("POST", "/ui/login", &[IN_FORM], form))
                .filter(|one| one.status != 503 && !one.text().contains("Try again"))
        });
        let cookie = answer.header("set-cookie").ok_or_else(|| answer.text())?;
        Ok::<_, String>(cookie.split(';').next().unwrap().to_owned())
    };
    assert!(
        log_in("principal=none&password=p+w")
            .unwrap_err()
            .contains("is wrong")
    );
    assert!(
        log_in(&format!("code={shop}"))
            .unwrap_err()
            .contains("login --link")
    );
    log_in("principal=bo&password=p+w").unwrap();
    let cookie = log_in(&format!("token={shop}")).unwrap();
    assert!(!cookie.contains(&shop));
    let cookie = ("Cookie", cookie.as_str());
    for path in ["/ui/tasks", "/ui/apps"] {
        let page = send("GET", path, &[cookie], "").expect(200).text();
        assert!(
            page.contains("<b>shop</b>") && page.contains("web"),
            "{page}"
        );
        assert!(!page.contains("bank"), "{page}");
    }
    let change = r#"{"do":"reset-delay","app":"/shop/web"}"#;
    let neighbour = ("Origin", "https://127.0.0.1:31000");
    send("POST", "/tepui/v1/change", &[cookie, neighbour], change).expect(403);
    send("POST", "/tepui/v1/change", &[cookie], change).expect(200);
    until("the timeline names the caller", || {
        let timeline = send("GET", "/tepui/v1/timeline", &[cookie], "").text();
        timeline.contains("\"shop@").then_some(())
    });
    send("POST", "/ui/logout", &[cookie], "").expect(303);
    until("the session has ended", || {
        (send("GET", "/tepui/v1/tasks", &[cookie], "").status == 401).then_some(())
    });
    assert_eq!(view(&cluster.bearer(&shop), &at, "/tepui/v1/tasks").0, 200);
}

#[test]
fn a_browser_logs_in_by_the_link_and_other_origins_change_nothing() {
    if !has_browser() {
        return;
    }
    let (cluster, shop) = start();
    let printed = cluster.hosts[0].printed();
    let mut words = printed.split_whitespace();
    let link = words.find(|word| word.contains("#login=")).unwrap();
    let script = Command::new("node")
        .arg(scripts().join("login.mjs"))
        .arg(json!({ "link": link, "shop": shop }).to_string())
        .output()
        .unwrap();
    assert!(script.status.success(), "{script:?}");
}
