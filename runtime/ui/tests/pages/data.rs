//! Tests the JSON API that the command line reads.

use crate::{TestRequest, text};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use tepui_api::model::{AgentState, Amounts, Cluster, Event, Window};
use tepui_api::problems::Fault;
use tepui_api::sample::{self, Size};
use tepui_api::view::{
    AgentDetail, AgentRow, FrameworkDetail, FrameworkRow, List, Map, Masters, OfferRow, Overview,
    RoleDetail, RoleRow, Search, TaskDetail, TaskRow,
};

fn read<T: DeserializeOwned>(cluster: &Cluster, path: &str) -> T {
    let response = TestRequest::get(&format!("/tepui/v1/{path}")).answer(cluster);
    assert_eq!(response.status, 200, "{path}: {}", text(&response));
    serde_json::from_slice(&response.body).unwrap_or_else(|error| panic!("{path}: {error}"))
}

#[test]
fn each_view_can_be_read_back() {
    for size in Size::ALL.into_iter().filter(|size| *size != Size::Full) {
        let cluster = sample::cluster(size);
        read::<Overview>(&cluster, "overview");
        read::<Vec<Fault>>(&cluster, "faults");
        read::<List<TaskRow>>(&cluster, "tasks");
        read::<List<AgentRow>>(&cluster, "agents");
        read::<List<FrameworkRow>>(&cluster, "frameworks");
        read::<List<RoleRow>>(&cluster, "roles");
        read::<List<OfferRow>>(&cluster, "offers");
        read::<List<Event>>(&cluster, "timeline");
        read::<List<Window>>(&cluster, "maintenance");
        read::<Masters>(&cluster, "masters");
        read::<Map>(&cluster, "map");
        read::<Search>(&cluster, "search?q=a");
    }
    let cluster = sample::cluster(Size::Small);
    read::<AgentDetail>(&cluster, "agents/d3f1-S7");
    read::<AgentRow>(&cluster, "map/agent?by=rack&group=r0&index=0");
    read::<FrameworkDetail>(&cluster, "frameworks/d3f1-0001");
    read::<RoleDetail>(&cluster, "roles/web%2Fshop");
    let task: TaskDetail = read(&cluster, "tasks/d3f1-0000/cart.25");
    assert_eq!(
        task.row.why(),
        "Memory limit exceeded: 512 MiB; exit status 137"
    );
    assert_eq!(task.info.unwrap()["task_id"]["value"], "cart.25");
}

#[test]
fn pages_of_a_list_have_each_row_once() {
    let mut cluster = sample::cluster(Size::Small);
    for sort in ["-changed", "state", "cpus", "-task", "framework"] {
        let mut seen = BTreeSet::new();
        let mut after = String::new();
        loop {
            let path = format!("tasks?limit=37&sort={sort}&after={after}");
            let page: List<TaskRow> = read(&cluster, &path);
            let total = page.total;
            for task in page.items {
                assert!(seen.insert((task.framework_id, task.task_id)), "{sort}");
            }
            let Some(next) = page.next else {
                assert_eq!(seen.len(), total, "{sort}");
                break;
            };
            after = next.bytes().map(|byte| format!("%{byte:02X}")).collect();
        }
    }
    // A task that finishes between the requests for two pages must not shift the rows of the second
    // page.
    let first: List<TaskRow> = read(&cluster, "tasks?limit=10&sort=task");
    let after: String = first
        .next
        .unwrap()
        .bytes()
        .map(|byte| format!("%{byte:02X}"))
        .collect();
    let path = format!("tasks?limit=10&sort=task&after={after}");
    let second: List<TaskRow> = read(&cluster, &path);
    let gone = first.items.last().unwrap();
    cluster.remove_task(&gone.framework_id, &gone.task_id);
    let again: List<TaskRow> = read(&cluster, &path);
    assert_eq!(again.items[0].task_id, second.items[0].task_id);
}

#[test]
fn words_are_found_in_names_of_other_things() {
    let mut cluster = sample::cluster(Size::Small);
    let count =
        |cluster: &Cluster, q: &str| read::<List<TaskRow>>(cluster, &format!("tasks?q={q}")).total;
    let tasks = count(&cluster, "agent=agent-0003");
    assert!(tasks > 0);
    assert_eq!(count(&cluster, "agent-0003"), tasks);
    assert_eq!(
        count(&cluster, "MARATHON"),
        count(&cluster, "framework=marathon")
    );
    assert_eq!(count(&cluster, "nowhere"), 0);
    // Once the agent is removed from the cluster, its tasks are found by the agent's id instead of
    // its host name.
    cluster.remove_agent("d3f1-S3");
    assert_eq!(count(&cluster, "d3f1-S3"), tasks);
}

#[test]
fn a_filter_that_is_not_understood_is_marked() {
    let cluster = sample::cluster(Size::Small);
    let address = "/ui/tasks?q=state:failed%20framewrk:spark";
    let page = TestRequest::get(address).answer(&cluster);
    assert_eq!(page.status, 400);
    let page = text(&page);
    assert!(
        page.contains("state:failed <mark>framewrk:spark</mark>"),
        "{page}"
    );
    assert!(page.contains("did you mean `framework`?"), "{page}");
    let data = TestRequest::get(&address.replace("/ui", "/tepui/v1")).answer(&cluster);
    let data: serde_json::Value = serde_json::from_slice(&data.body).unwrap();
    assert_eq!(
        (&data["filter"]["from"], &data["filter"]["to"]),
        (&13.into(), &27.into())
    );
}

#[test]
fn paths_stay_inside_the_sandbox() {
    let cluster = sample::cluster(Size::Small);
    for path in ["../../etc/passwd", "a/../../b", "..", "%2e%2e/x", "a%00"] {
        for page in ["log", "files", "download"] {
            let address = format!("/ui/tasks/d3f1-0000/cart.25/{page}?path={path}");
            assert_eq!(
                TestRequest::get(&address).answer(&cluster).status,
                400,
                "{address}"
            );
        }
    }
}

#[test]
fn unknown_things_are_404_and_say_what_to_do() {
    let cluster = sample::cluster(Size::Small);
    for path in [
        "nothing",
        "tasks/x",
        "tasks/x/y",
        "agents/x",
        "frameworks/x",
        "roles/x",
        "a/b/c",
    ] {
        assert_eq!(
            TestRequest::get(&format!("/ui/{path}"))
                .answer(&cluster)
                .status,
            404,
            "{path}"
        );
        let data = TestRequest::get(&format!("/tepui/v1/{path}")).answer(&cluster);
        let data: serde_json::Value = serde_json::from_slice(&data.body).unwrap();
        assert!(!data["error"].as_str().unwrap().is_empty());
    }
    let response = TestRequest::post("/ui/tasks", "").answer(&cluster);
    assert_eq!(
        (response.status, response.header("allow")),
        (405, Some("GET"))
    );
}

#[test]
fn scripts_load_only_what_is_there() {
    let cluster = sample::cluster(Size::Empty);
    let directory = tepui_ui::assets::directory();
    for script in [
        "main.js",
        "live.js",
        "times.js",
        "keys.js",
        "search.js",
        "map.js",
        "tail.js",
    ] {
        let response = TestRequest::get(&format!("{directory}/{script}")).answer(&cluster);
        assert_eq!(response.status, 200, "{script}");
        assert!(
            response
                .header("cache-control")
                .unwrap()
                .contains("immutable")
        );
        for part in text(&response).split("\"./").skip(1) {
            let name = part.split('"').next().unwrap();
            let response = TestRequest::get(&format!("{directory}/{name}")).answer(&cluster);
            assert_eq!(response.status, 200, "{script} loads {name}");
        }
    }
    let old = TestRequest::get("/ui/assets/0000000000000000/main.js").answer(&cluster);
    assert_eq!(old.header("cache-control"), Some("no-store"));
    assert_eq!(
        TestRequest::get("/ui/assets/../Cargo.toml")
            .answer(&cluster)
            .status,
        404
    );
}

#[test]
fn without_a_leader_no_page_says_that_nothing_runs() {
    let cluster = Cluster::default();
    for (path, status) in [
        ("", 503),
        ("tasks", 503),
        ("agents/x", 503),
        ("masters", 200),
        ("help", 200),
    ] {
        let response = TestRequest::get(&format!("/ui/{path}")).answer(&cluster);
        assert_eq!(response.status, status, "{path}");
        assert!(!text(&response).contains("Nothing is running"), "{path}");
    }
}

#[test]
fn offers_that_come_and_go_are_not_shown_as_used() {
    let mut cluster = sample::cluster(Size::Small);
    let offer = cluster.offers().values().next().unwrap().clone();
    let agent = cluster.agent(&offer.agent_id).unwrap().clone();
    let used = cluster.used_on(&agent);
    let offered = cluster.offered_on(&agent.id);
    let used_now = |cluster: &Cluster| cluster.used_on(cluster.agent(&agent.id).unwrap());

    // The offer was declined after the offers were read.
    let mut declined = agent.clone();
    declined.free += offer.resources;
    cluster.put_agent_with_offered(declined, offered.without(&offer.resources));
    assert_eq!(used_now(&cluster), used);

    // Simulate an offer that was sent after the list of offers was read: it counts in the agent's
    // offered resources, but is missing from the list.
    cluster.remove_offer(&offer.id);
    cluster.put_agent_with_offered(agent.clone(), offered);
    assert_eq!(used_now(&cluster), used);

    let mut missing = agent.clone();
    (missing.state, missing.free) = (AgentState::Missing, Amounts::ZERO);
    assert_eq!(cluster.used_on(&missing), Amounts::ZERO);
}
