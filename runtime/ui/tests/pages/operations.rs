//! Tests the pages and routes of operations.

use crate::crawl::check;
use crate::schedulers::{exchange, hidden};
use crate::{TestRequest, access, text};
use serde_json::Value;
use tepui_api::model::{Cluster, Framework, Task, Visible};
use tepui_api::rights::{Caller, Object, Policy, Verb};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Api, Reply};
use tepui_api::{Answer, Need, ServerCall};
use tepui_core::access::{Action, Object as Accessed};

const DRAIN: &str = "/ui/operations/drain-3fa9c1d2";
const MOVE: &str = "/ui/operations/move-5be07a61";

fn shown(address: &str, cluster: &Cluster) -> String {
    let response = TestRequest::get(address).answer(cluster);
    check(address, &response);
    text(&response)
}

#[test]
fn pages_show_operations_and_link_to_them() {
    let cluster = sample::cluster(Size::Small);
    let agent = format!("/ui/agents/{}", cluster.operations[2].agent_ids[0]);
    for (address, wanted) in [
        ("/ui/operations", DRAIN),
        ("/ui/operations", MOVE),
        (DRAIN, "Replaced shop_web.1."),
        (DRAIN, "drain-3fa9c1d2/cancel"),
        (MOVE, "is copying the data"),
        ("/ui/operations/rebalance-77b0e415", "Timed out after 300s."),
        ("/ui/", "The move of /shop/db is running"),
        ("/ui/", "has timed out"),
        ("/ui/apps/shop%2Fdb", MOVE),
        (&agent, DRAIN),
    ] {
        assert!(
            shown(address, &cluster).contains(wanted),
            "{address} lacks {wanted}"
        );
    }
    assert!(!shown("/ui/apps/shop%2Fweb", &cluster).contains("/ui/operations/"));
}

#[test]
fn only_a_confirmed_form_cancels() {
    let cluster = sample::cluster(Size::Small);
    let address = format!("{DRAIN}/cancel");
    for (query, reactivates) in [("confirmed=yes", true), ("keep_deactivated=true", false)] {
        let Answer::Done(form) =
            TestRequest::get(&format!("{address}?{query}")).send(&cluster, None)
        else {
            panic!("a link has cancelled it");
        };
        assert_eq!(text(&form).contains("get new tasks again"), reactivates);
        let answer = TestRequest::post(&address, &hidden(&form)).send(&cluster, None);
        let Answer::Needs(Need::Cancel { reactivate, .. }) = answer else {
            panic!("{answer:?}");
        };
        assert_eq!(reactivate, reactivates);
    }
    let address = format!("{MOVE}/cancel");
    let (form, calls) = exchange(TestRequest::get(&address), &cluster, sample::reply);
    assert!(calls.is_empty());
    let body = hidden(&form);
    let (done, calls) = exchange(TestRequest::post(&address, &body), &cluster, sample::reply);
    assert_eq!(done.status, 303);
    let event = calls[0].event(&sample::reply(&calls[0]));
    assert_eq!(event.unwrap(), "Cancelled operation move-5be07a61.");
}

/// May do everything but one thing.
struct Except(Verb);

impl Policy for Except {
    fn may(&self, _: &Caller, verb: Verb, _: &Object) -> bool {
        verb != self.0
    }
}

#[test]
fn cancelling_needs_the_permission_of_the_start() {
    let cluster = sample::cluster(Size::Small);
    for (page, verb) in [(DRAIN, Verb::DrainAgents), (MOVE, Verb::ManageData)] {
        let policy = &Except(verb);
        let asked = TestRequest {
            policy,
            ..TestRequest::get(page)
        };
        assert!(!text(&asked.answer(&cluster)).contains("Cancel…"));
        let address = page.replace("/ui", "/tepui/v1") + "/cancel";
        let asked = TestRequest {
            policy,
            ..TestRequest::post(&address, "{}")
        };
        assert_eq!(asked.answer(&cluster).status, 403, "{address}");
    }
}

#[test]
fn the_list_names_each_scheduler_that_it_leaves_out() {
    let mut cluster = sample::cluster(Size::Small);
    let mut all = cluster.frameworks().values();
    let first = all
        .find(|one| one.api == Some(Api::Marathon))
        .unwrap()
        .clone();
    for name in ["locked", "silent"] {
        cluster.put_framework(Framework {
            id: name.into(),
            name: name.into(),
            webui_url: format!("http://{name}:80").into(),
            ..first.clone()
        });
    }
    let reply = |asked: &ServerCall| match &*asked.address {
        "silent:80" => Err(String::from("refused")),
        "locked:80" => Ok(Reply {
            status: 401,
            body: Vec::new(),
        }),
        _ => Ok(sample::reply(&asked.call)),
    };
    let get = |path| access::exchange(TestRequest::get(path), &cluster, reply).0;
    let list: Value = serde_json::from_slice(&get("/tepui/v1/operations").body).unwrap();
    assert_eq!(list["total"], 4);
    assert_eq!(list["items"][0]["framework_id"], *first.id);
    let left_out = list["left_out"].as_array().unwrap().iter();
    let left_out = Vec::from_iter(left_out.map(|one| &one["framework_id"]));
    assert_eq!(left_out, ["locked", "silent"]);
    assert_eq!(get("/tepui/v1/operations/move-5be07a61").status, 200);
    assert_eq!(get("/tepui/v1/operations/other").status, 502);
}

/// Sees no task, and at most one app.
struct OneApp(&'static str);

impl Visible for OneApp {
    fn may(&self, _: Action, _: &Accessed<'_>) -> bool {
        false
    }

    fn app(&self, id: &str) -> bool {
        id == self.0
    }

    fn framework(&self, _: &Framework) -> bool {
        false
    }

    fn task(&self, _: &Framework, _: &str, _: Option<&Task>) -> bool {
        false
    }

    fn is_own(&self, _: &str) -> bool {
        false
    }
}

#[test]
fn operations_do_not_name_hidden_apps() {
    let whole = sample::cluster(Size::Small);
    for (app, sees_rebalance) in [("/shop/web", true), ("/other", false)] {
        let list = shown("/tepui/v1/operations", &whole.filtered(&OneApp(app)));
        assert!(list.contains("agent-0009"), "{list}");
        assert_eq!(list.contains("rebalance-"), sees_rebalance, "{list}");
        for hidden in ["/shop/search", "shop_web", "ana"] {
            assert!(!list.contains(hidden), "{hidden} in {list}");
        }
    }
}
