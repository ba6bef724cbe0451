//! Checks that every route requires a permission.

use crate::{TestRequest, text};
use std::sync::Mutex;
use tepui_api::act::Act;
use tepui_api::model::{Framework, Task, Visible};
use tepui_api::rights::{AllowAll, Caller, DenyAll, Object, Policy, Verb};
use tepui_api::routes::ROUTES;
use tepui_api::sample::{self, Size};
use tepui_api::{Answer, Need, POLICY};
use tepui_core::access;
use tepui_ui::login;

#[test]
fn a_policy_that_denies_all_gives_403_everywhere() {
    let cluster = sample::cluster(Size::Small);
    let pages = Vec::from_iter(tepui_ui::routes::all());
    for (prefix, routes) in [("/ui/", pages), ("/tepui/v1/", Vec::from_iter(ROUTES))] {
        for route in routes {
            let address = format!("{prefix}{}", route.path.replace('*', "x"));
            let asked = TestRequest {
                method: route.method,
                policy: &DenyAll,
                ..TestRequest::get(&address)
            };
            let Answer::Done(response) = asked.send(&cluster, None) else {
                panic!("{address} asks the server for something")
            };
            assert_eq!(response.status, 403, "{address}");
            let page = text(&response);
            assert!(
                page.contains(route.verb.name()),
                "{address} does not name the permission"
            );
            assert!(!page.contains("agent-00"), "{address} tells something");
            assert!(
                !page.contains("10.0.0."),
                "{address} tells where masters are"
            );
        }
    }
}

/// Allows viewing, and records every other permission that is checked.
#[derive(Default)]
struct LookOnly(Mutex<Vec<(Verb, Object)>>);

impl Policy for LookOnly {
    fn may(&self, _: &Caller, verb: Verb, object: &Object) -> bool {
        let is_view = verb.name().starts_with("view_");
        if !is_view {
            self.0.lock().unwrap().push((verb, object.clone()));
        }
        is_view
    }
}

#[test]
fn changes_ask_for_the_right_to_each_thing() {
    let cluster = sample::cluster(Size::Small);
    let policy = LookOnly::default();
    let body = r#"{"do":"drain","agents":["d3f1-S1","d3f1-S2"]}"#;
    let asked = TestRequest {
        policy: &policy,
        ..TestRequest::post("/tepui/v1/act", body)
    };
    assert_eq!(asked.answer(&cluster).status, 403);
    let asked_for = policy.0.lock().unwrap().clone();
    assert_eq!(
        asked_for,
        [(Verb::DrainAgents, Object::Agent("d3f1-S1".to_string()))]
    );
    let cancel_all = TestRequest {
        body: r#"{"do":"schedule","windows":[]}"#,
        ..asked
    };
    assert_eq!(cancel_all.answer(&cluster).status, 403);
}

#[test]
fn only_the_scheduler_decides_who_may_steer_a_deployment() {
    let cluster = sample::cluster(Size::Well);
    for change in ["pause", "resume", "promote"] {
        let body = format!(r#"{{"do":"{change}","app":"/shop/web"}}"#);
        let asked = TestRequest {
            policy: &LookOnly::default(),
            ..TestRequest::post("/tepui/v1/change", &body)
        };
        let answer = asked.send(&cluster, None);
        assert!(
            matches!(answer, Answer::Needs(Need::Calls(_))),
            "{answer:?}"
        );
    }
}

#[test]
fn buttons_that_would_be_refused_are_hidden() {
    let cluster = sample::cluster(Size::Small);
    let has_button = |address, policy| {
        let asked = TestRequest {
            policy,
            ..TestRequest::get(address)
        };
        let page = text(&asked.answer(&cluster));
        page.contains("?do=") || page.contains(r#"name="do""#)
    };
    let policy = LookOnly::default();
    for address in [
        "/ui/agents/d3f1-S1",
        "/ui/agents",
        "/ui/tasks",
        "/ui/offers",
    ] {
        assert!(has_button(address, &AllowAll), "{address}");
        assert!(!has_button(address, &policy), "{address}");
    }
}

/// Allows viewing one framework, and no roles.
struct OneFramework<'a>(&'a str);

impl Visible for OneFramework<'_> {
    fn may(&self, _: access::Action, _: &access::Object<'_>) -> bool {
        false
    }

    fn framework(&self, framework: &Framework) -> bool {
        *framework.id == *self.0
    }

    fn task(&self, _: &Framework, _: &str, _: Option<&Task>) -> bool {
        true
    }

    fn is_own(&self, _: &str) -> bool {
        false
    }
}

#[test]
fn no_page_of_a_filtered_cluster_names_what_is_hidden() {
    let whole = sample::cluster(Size::Small);
    let own = whole.filtered(&OneFramework("d3f1-0001"));
    assert_eq!(own.tally("d3f1-0001"), whole.tally("d3f1-0001"));
    assert!(!own.tasks().is_empty() && own.tasks().len() < whole.tasks().len());
    assert_eq!(own.totals(), whole.totals());
    let hidden: Vec<_> = whole
        .frameworks()
        .keys()
        .filter(|id| &***id != "d3f1-0001")
        .collect();
    let lists = ROUTES.iter().filter(|route| !route.path.contains('*'));
    let agents = whole.agents().keys().map(|id| format!("agents/{id}"));
    let paths: Vec<_> = lists.map(|one| one.path.into()).chain(agents).collect();
    let names_hidden = |cluster, path: &str| {
        let address = format!("/tepui/v1/{path}");
        let page = text(&TestRequest::get(&address).answer(cluster));
        hidden.iter().any(|id| page.contains(&***id))
    };
    assert!(paths.iter().any(|path| names_hidden(&whole, path)));
    for path in &paths {
        assert!(!names_hidden(&own, path), "{path}");
    }
}

#[test]
fn the_login_leads_only_to_pages_of_this_server() {
    assert_eq!(login::own_page("/ui/tasks?q=a"), "/ui/tasks?q=a");
    for next in [
        "//example.org",
        "https://example.org/ui/",
        "/ui/\r\nx: y",
        "/ui/logout",
        "",
    ] {
        assert_eq!(login::own_page(next), "/ui/", "{next}");
    }
    let form = login::form("/ui/\"><script>", Some("<script>"), false);
    assert_eq!(form.header("content-security-policy"), Some(POLICY));
    assert!(!text(&form).contains("<script>"));
}

#[test]
fn each_change_has_a_right() {
    let cluster = sample::cluster(Size::Small);
    let body = r#"{"do":"teardown","framework":"d3f1-0001"}"#;
    let answer = TestRequest::post("/tepui/v1/act", body).send(&cluster, None);
    let framework = "d3f1-0001".to_string();
    assert!(matches!(answer, Answer::Needs(Need::Act(act)) if act == Act::Teardown { framework }));
}
