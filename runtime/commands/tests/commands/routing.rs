//! Tests how commands show the scheduler's alerts about routes and certificates.

use crate::world::{Place, Ran};
use serde_json::{Value, json};
use tepui_api::sample::{self, Size};
use tepui_api::schedulers::{Call, ListApps, Reply, RoutingAlert, RoutingAlertKind};

const NO_CERTIFICATE: &str = "shop.example has no certificate yet: its DNS record points to \
                              192.0.2.7, where no load balancer answers.";

/// Responds as a scheduler whose app `/shop/web` is on the cluster network and has `publish`.
pub fn published(call: &Call) -> Reply {
    let mut reply = sample::reply(call);
    sample::edit(call, &mut reply, |asked: ListApps, listed| {
        let alert = |kind, app: Option<&str>, text: &str| RoutingAlert {
            kind,
            app: app.map(String::from),
            balancer: None,
            text: text.into(),
            critical: false,
        };
        listed.balancers = asked.extras.balancers.then_some(1);
        listed.report.routing_alerts = Some(vec![
            alert(
                RoutingAlertKind::Network,
                None,
                "The host edge-1 does not respond.",
            ),
            alert(
                RoutingAlertKind::Route,
                Some("/blog"),
                "blog.example is not served.",
            ),
            alert(
                RoutingAlertKind::Certificate,
                Some("/shop/web"),
                NO_CERTIFICATE,
            ),
        ]);
    });
    sample::edit_app(call, &mut reply, |asked, view| {
        if asked.id != "/shop/web" {
            return;
        }
        view.definition["networks"] = json!([{ "mode": "container" }]);
        view.definition["publish"] = json!([{ "domain": "shop.example" }]);
        view.network_name = Some(String::from("web.shop"));
        view.app.progress.why = Some(NO_CERTIFICATE.into());
        view.app.progress.not_reachable = Some(NO_CERTIFICATE.into());
        if asked.is_complete {
            view.urls = vec![String::from("http://shop.example")];
        }
    });
    reply
}

fn run(definition: &Value, flag: &str) -> Ran {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), definition.to_string()).unwrap();
    let mut place = Place::new(Size::Small);
    place.fake.scheduler = published;
    place.run(&["run", file.path().to_str().unwrap(), flag])
}

#[test]
fn run_warns_of_what_is_not_served_and_still_succeeds() {
    let labels = json!({ "HAPROXY_0_VHOST": "shop.example" });
    let mut app = json!({ "id": "/shop/web", "cmd": "./serve", "labels": labels });
    let ran = run(&app, "--yes");
    assert_eq!(ran.code, 0, "{}", ran.errors);
    let warnings = ran
        .errors
        .lines()
        .filter(|line| line.starts_with("Warning"));
    let expected = format!("Warning: /shop/web: {NO_CERTIFICATE}");
    assert_eq!(Vec::from_iter(warnings), [expected.as_str()]);
    app["labels"] = json!({});
    assert!(!run(&app, "--yes").errors.contains("Warning"));
}
