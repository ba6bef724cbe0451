//! Tests the ownership of domains, and the alerts about routes.

use super::network_hosts::{report, send, with_hosts};
use super::*;
use tepui_core::model::{BalancerHost, HostRef};

/// An app without instances that publishes `address`, such as `shop.example/api`, without TLS.
pub(super) fn site(id: &str, address: &str) -> App {
    let (domain, path) = address.split_at(address.find('/').unwrap_or(address.len()));
    let mut app = app(id, 0);
    app.routing.published = vec![Publication {
        listener: Listener::Domain(Site {
            domain: domain.into(),
            path: Some(path.into()),
            tls: Tls::Off,
            ..Site::default()
        }),
        target: TargetPort::First,
    }];
    app
}

pub(super) fn edited(mut app: App, edit: impl FnOnce(&mut Site)) -> App {
    let Listener::Domain(site) = &mut app.routing.published[0].listener else {
        panic!("the app publishes a domain");
    };
    edit(site);
    app
}

fn shared(app: App, group: &str) -> App {
    edited(app, |site| site.shared_with = vec![path(group)])
}

pub(super) fn labelled(id: &str, labels: &[(&str, &str)]) -> App {
    let mut app = app(id, 0);
    for (key, value) in labels {
        app.labels.insert((*key).into(), (*value).into());
    }
    app
}

pub(super) fn balancer() -> BalancerHost {
    BalancerHost {
        hostname: "edge".into(),
        ip: None,
        http_port: 80,
        https_port: 443,
        trusted_proxies: Vec::new(),
    }
}

/// A bench with a registered load balancer.
pub(super) fn with_balancer() -> Bench {
    let mut bench = Bench::new();
    let request = Request::Balancer {
        name: "edge/1".into(),
        removed: Vec::new(),
    };
    bench.request(request).unwrap();
    bench
}

fn served(bench: &Bench, id: &str) -> Vec<String> {
    let routes = bench.services.routes(&path(id)).into_iter();
    routes.map(|route| route.publication.address()).collect()
}

#[track_caller]
fn refusal(bench: &mut Bench, app: &App) -> String {
    let [problem]: [Problem; 1] = bench.refusal(put(app)).try_into().unwrap();
    assert_eq!(problem.path, "/publish(0)");
    problem.message
}

#[test]
fn a_domain_belongs_to_the_first_group_until_its_last_app_releases_it() {
    let mut bench = Bench::new();
    bench.deploy(&site("/shop/web", "Shop.Example."));
    bench.deploy(&site("/shop/eu/api", "shop.example/api/"));
    assert_eq!(served(&bench, "/shop/eu/api"), ["shop.example/api"]);
    bench.fail_over();
    let blog = site("/blog/web", "shop.example/blog");
    assert!(refusal(&mut bench, &blog).contains("`shareWith: [/blog]`"));
    let twin = site("/shop/twin", "shop.example/api");
    assert!(refusal(&mut bench, &twin).starts_with("Another app already publishes"));
    bench.change(Change::DeleteApp(path("/shop/web")));
    refusal(&mut bench, &blog);
    bench.deploy(&app("/shop/eu/api", 0));
    assert!(!bench.entries.contains_key("domain:shop.example"));
    bench.deploy(&blog);
    assert_eq!(served(&bench, "/blog/web"), ["shop.example/blog"]);
}

#[test]
fn one_change_can_move_a_domain_but_cannot_publish_it_twice() {
    let both = |apps: [App; 2]| Change::Apps {
        apps: Vec::from(apps.map(|app| (app.id.clone(), AppChange::Replace(Arc::new(app))))),
        mode: Mode::Put,
    };
    let mut bench = Bench::new();
    let first = site("/a/web", "shop.example");
    let second = site("/z/web", "shop.example");
    bench.refusal(both([first.clone(), second.clone()]));
    bench.deploy(&second);
    bench.change(both([first, app("/z/web", 0)]));
    assert_eq!(served(&bench, "/a/web"), ["shop.example"]);
}

#[test]
fn the_owner_decides_on_sharing_and_on_the_certificate_also_after_a_failover() {
    let mut bench = with_balancer();
    let secret = |name: &'static str| move |site: &mut Site| site.tls = Tls::Secret(name.into());
    let shop = edited(site("/shop/web", "shop.example"), secret("shop"));
    let mut blog = edited(site("/blog/web", "shop.example/blog"), secret("blog"));
    bench.deploy(&shared(shop.clone(), "/blog"));
    bench.deploy(&shared(blog.clone(), "/wiki"));
    refusal(&mut bench, &site("/wiki/web", "shop.example/wiki"));
    bench.fail_over();
    let routes = bench.services.routes(&blog.id);
    assert_eq!(routes[0].certificate_secret.as_deref(), Some("shop"));

    bench.events.clear();
    bench.deploy(&shop);
    assert!(bench.events.contains(&Event::RoutesChanged(None)));
    assert_eq!(served(&bench, "/blog/web"), [""; 0]);
    let [alert]: [String; 1] = bench.alerts().try_into().unwrap();
    assert!(alert.starts_with("shop.example/blog gets no traffic."));
    // The conflict does not block other changes of the app.
    blog.instances = 1;
    bench.deploy(&blog);

    bench.change(Change::DeleteApp(shop.id.clone()));
    let routes = bench.services.routes(&blog.id);
    assert_eq!(routes[0].certificate_secret.as_deref(), Some("blog"));
    refusal(&mut bench, &shop);
}

#[test]
fn a_wildcard_reserves_the_names_that_it_covers_but_takes_none_away() {
    let mut bench = Bench::new();
    bench.deploy(&site("/blog/old", "old.shop.example"));
    let all = site("/shop/web", "*.shop.example");
    bench.deploy(&all);
    assert_eq!(served(&bench, "/blog/old"), ["old.shop.example"]);
    let new = site("/blog/new", "new.shop.example");
    assert!(refusal(&mut bench, &new).starts_with("*.shop.example belongs"));
    bench.deploy(&site("/shop/api", "api.shop.example"));
    bench.deploy(&shared(all, "/blog"));
    bench.deploy(&new);
}

#[test]
fn a_tcp_port_leads_to_one_app() {
    let on_port = |id| {
        let mut app = site(id, "unused.example");
        app.routing.published[0].listener = Listener::Tcp(5_432);
        app
    };
    let mut bench = Bench::new();
    bench.deploy(&on_port("/shop/db"));
    for id in ["/shop/other", "/blog/db"] {
        assert!(refusal(&mut bench, &on_port(id)).contains("already publishes port 5432"));
    }
}

#[test]
fn a_rollback_does_not_take_a_domain_back_from_its_new_owner() {
    let mut bench = with_balancer();
    bench.deploy(&site("/blog/web", "shop.example"));
    let moving = App {
        instances: 1,
        ..site("/blog/web", "blog.example")
    };
    let deployment = bench.change(put(&moving));
    bench.change(put(&site("/shop/web", "shop.example")));
    bench.change(Change::Rollback(deployment.id.clone()));
    for _ in 0..2 {
        assert_eq!(served(&bench, "/shop/web"), ["shop.example"]);
        assert_eq!(served(&bench, "/blog/web"), [""; 0]);
        let why = (bench.services).why_not_reachable(bench.now, &moving.id);
        assert!(why.unwrap().contains("belongs to another top-level group"));
        bench.fail_over();
    }
}

#[test]
fn a_site_that_another_group_serves_by_a_label_cannot_be_taken_over() {
    let mut bench = Bench::new();
    let vhost = [("HAPROXY_0_VHOST", "WWW.shop.example")];
    bench.deploy(&labelled("/shop/old", &vhost));
    for domain in ["www.shop.example", "*.shop.example"] {
        assert!(refusal(&mut bench, &site("/blog/web", domain)).contains("HAPROXY_n_VHOST"));
    }
    bench.deploy(&site("/shop/new", "www.shop.example"));
}

#[test]
fn a_mistyped_label_gets_a_hint_and_leaves_the_last_valid_labels_in_use() {
    let mut bench = with_balancer();
    let with_mode = |mode| {
        let labels = [
            ("HAPROXY_0_VHOST", "shop.example"),
            ("HAPROXY_0_MODE", mode),
        ];
        labelled("/web", &labels)
    };
    let fallback = |bench: &Bench| bench.services.fallback_labels(&path("/web"));
    bench.deploy(&with_mode("htpp"));
    assert_eq!(fallback(&bench), None);
    bench.deploy(&with_mode("http"));
    assert_eq!(fallback(&bench), None);
    for typo in ["htp", "tpc"] {
        let changed = bench.try_change(put(&with_mode(typo)), false).unwrap();
        let is_about_mode = |hint: &Hint| hint.text.contains("HAPROXY_0_MODE must be one of");
        assert!(changed.hints.iter().any(is_about_mode));
        bench.fail_over();
        assert_eq!(fallback(&bench), Some(with_mode("http").labels));
    }
}

#[test]
fn a_route_without_a_load_balancer_or_with_a_broken_one_causes_an_alert() {
    let mut bench = with_hosts();
    bench.deploy(&site("/web", "shop.example"));
    assert!(bench.alerts()[0].contains("tepui balancer add HOST"));
    let host = HostRef::Certificate(9);
    bench.route(RoutingRequest::SetBalancer(host.clone(), Some(balancer())));
    bench.fail_over();
    assert_eq!(bench.alerts(), [""; 0]);
    bench.wait(15 * SECOND);
    assert!(bench.alerts()[0].contains("edge does not report"));

    // The network has no subnet left for this host, which does not affect its load balancer.
    let mut report = report(9);
    report.balancer_problem = Some("port 80\nis taken".into());
    send(&mut bench, &host, report).unwrap_err();
    let text = "The load balancer on edge does not run: port 80 is taken";
    let of_app = "No load balancer runs, so it gets no traffic. `tepui balancer` shows the cause.";
    assert_eq!(bench.alerts(), [text, of_app]);
    bench.route(RoutingRequest::Revoke([9].into()));
    assert!(bench.services.host_services().balancers.is_empty());
}

#[test]
fn invalid_settings_of_a_load_balancer_are_refused() {
    let mut bench = Bench::new();
    let mut refused = |edit: fn(&mut BalancerHost), field: &str| {
        let mut balancer = balancer();
        edit(&mut balancer);
        let request = RoutingRequest::SetBalancer(HostRef::Certificate(1), Some(balancer));
        let error = bench.request(Request::Routing(request)).unwrap_err();
        assert_eq!(paths(&error), [field]);
    };
    refused(|one| one.ip = Some("edge.example".into()), "/ip");
    refused(|one| one.https_port = 80, "/httpPort");
    let too_long = |one: &mut BalancerHost| one.trusted_proxies = vec!["10.0.0.0/33".into()];
    refused(too_long, "/trustedProxies");
}

#[test]
fn what_a_load_balancer_rejects_is_shown_for_that_app_until_the_balancer_is_gone() {
    let mut bench = with_balancer();
    bench.deploy(&app("/web", 0));
    bench.deploy(&app("/other", 0));
    let problem = |id| (Some(path(id)), String::from("port 80 is reserved"));
    let report = BalancerReport {
        problems: vec![problem("/web"), problem("/deleted")],
        ..BalancerReport::default()
    };
    let name = "edge/1".into();
    bench.route(RoutingRequest::BalancerReport { name, report });
    let text = "The load balancer on edge reports: port 80 is reserved.";
    assert_eq!(bench.alerts(), [text]);
    let why = |id| bench.services.why_not_reachable(bench.now, &path(id));
    assert_eq!([why("/web"), why("/other")], [Some(text.into()), None]);
    bench.wait(30 * SECOND);
    assert_eq!(bench.alerts(), [""; 0]);
}

#[test]
fn a_port_that_another_group_serves_by_a_label_cannot_be_taken_over() {
    let on_port = |id| {
        let mut app = site(id, "unused.example");
        app.routing.published[0].listener = Listener::Tcp(5_432);
        app
    };
    let mut bench = Bench::new();
    bench.deploy(&labelled("/shop/db", &[("HAPROXY_0_PORT", "5432")]));
    assert!(refusal(&mut bench, &on_port("/blog/db")).contains("serves port 5432"));
    bench.deploy(&on_port("/shop/new"));
}

#[test]
fn a_rollback_does_not_take_a_name_under_the_wildcard_of_another_group() {
    let mut bench = with_balancer();
    bench.deploy(&site("/blog/web", "api.shop.example"));
    let moving = App {
        instances: 1,
        ..site("/blog/web", "blog.example")
    };
    let deployment = bench.change(put(&moving));
    bench.change(put(&site("/shop/web", "*.shop.example")));
    bench.change(Change::Rollback(deployment.id.clone()));
    for _ in 0..2 {
        assert_eq!(served(&bench, "/blog/web"), [""; 0]);
        bench.fail_over();
    }
}

#[test]
fn a_misspelled_label_leaves_the_last_valid_labels_in_use() {
    let mut bench = with_balancer();
    let good = labelled("/shop/web", &[("HAPROXY_0_VHOST", "shop.example")]);
    bench.deploy(&good);
    for name in ["VHOSTS", "VHST", "VHSOT", "vhost", "WHOST"] {
        let key = format!("HAPROXY_0_{name}");
        bench.deploy(&labelled("/shop/web", &[(&key, "shop.example")]));
        let fallback = bench.services.fallback_labels(&good.id);
        assert_eq!(fallback.as_ref(), Some(&good.labels), "{name}");
    }
    bench.deploy(&labelled("/shop/web", &[("HAPROXY_0_AUTH", "user")]));
    assert_eq!(bench.services.fallback_labels(&good.id), None);
}

#[test]
fn a_domain_that_a_deployment_removes_is_served_until_the_deployment_ends() {
    let balanced = |bench: &Bench| -> Vec<String> {
        let routes = bench.services.balancer_routes(&path("/shop/web"));
        routes.iter().map(|one| one.publication.address()).collect()
    };
    let mut bench = Bench::new();
    let on = |domain, cmd| App {
        instances: 1,
        ..with_cmd(&site("/shop/web", domain), cmd)
    };
    bench.deploy(&on("old.example", "one"));
    bench.change(put(&on("new.example", "two")));
    assert_eq!(balanced(&bench), ["new.example", "old.example"]);
    bench.events.clear();
    bench.settle();
    assert_eq!(balanced(&bench), ["new.example"]);
    let event = Event::RoutesChanged(Some(path("/shop/web")));
    assert!(bench.events.contains(&event));
}

#[test]
fn an_outdated_task_keeps_the_port_that_was_corrected_while_it_ran() {
    let on = |port: &str, cmd| {
        let mut app = with_cmd(&site("/shop/web", "shop.example"), cmd);
        app.instances = 1;
        app.ports = Vec::from(["wrong", "right", "new"].map(|name| tepui_workload::Port {
            name: Some(name.into()),
            ..tepui_workload::Port::default()
        }));
        app.routing.published[0].target = TargetPort::Name(port.into());
        app
    };
    let mut bench = Bench::new();
    bench.deploy(&on("wrong", "one"));
    bench.deploy(&on("right", "one"));
    bench.change(put(&on("new", "two")));
    let route = bench.services.balancer_routes(&path("/shop/web")).remove(0);
    let view = bench.view("/shop/web");
    let old = view.tasks.values().find(|task| task.is_outdated).unwrap();
    assert_eq!(old.published_endpoint(&route), old.endpoint(1));
}

#[test]
fn an_app_that_publishes_a_port_without_listing_it_can_scale_by_requests() {
    let mut app = site("/shop/web", "shop.example");
    app.network = tepui_workload::Network::cluster();
    app.ports.clear();
    app.instances = 1;
    app.routing.published[0].target = TargetPort::Number(8_000);
    app.autoscale = autoscale::scaling(0).autoscale;
    app.normalise();
    assert_eq!(app.problems(None, &Config::default()), []);
}

#[test]
fn load_balancers_read_other_apps_again_only_if_their_routes_can_change() {
    let mut bench = with_balancer();
    let mut announced = |app: &App| {
        bench.events.clear();
        bench.deploy(app);
        !bench.events.contains(&Event::RoutesChanged(None))
            && (bench.events).contains(&Event::RoutesChanged(Some(app.id.clone())))
    };
    assert!(announced(&site("/shop/web", "shop.example")));
    assert!(announced(&site("/blog/web", "blog.example")));
    let api = site("/shop/api", "shop.example/api");
    assert!(announced(&api));
    assert!(!announced(&edited(api, |site| site.tls = Tls::Automatic)));
}

#[test]
fn a_decoded_scheduler_has_its_indices() {
    use tepui_core::invariant::{Cost, check};
    use tepui_core::scheduler::replicated::Replicated;
    use tepui_core::wire;

    let mut bench = with_balancer();
    bench.deploy(&site("/shop/web", "shop.example"));
    bench.deploy(&labelled("/blog/web", &[("HAPROXY_0_VHOST", "b.example")]));
    bench.deploy(&resident("/db", 2));
    let decoded: Services = wire::decode(&wire::encode(&bench.services)).unwrap();
    let violations = check(Services::INVARIANTS, &decoded, Cost::Linear);
    assert!(violations.is_empty(), "{violations:?}");
}

#[test]
fn a_redirect_needs_another_domain_but_no_port_and_a_prefix_needs_a_path() {
    let to = |target: &str| {
        let mut app = site("/www", "www.shop.example");
        app.ports.clear();
        edited(app, |site| site.redirect = Some(target.into()))
    };
    let mut bench = Bench::new();
    bench.deploy(&to("Shop.Example."));
    bench.fail_over();
    let routes = bench.services.routes(&path("/www"));
    let stored = routes[0].publication.site().unwrap();
    assert_eq!(stored.redirect.as_deref(), Some("shop.example"));

    let mut refused = |app: App| bench.refusal(put(&app)).remove(0).path;
    for target in [
        "",
        "WWW.shop.example",
        "https://shop.example",
        "shop.example/a",
        "*.shop.example",
        "a%[src]",
    ] {
        assert_eq!(refused(to(target)), "/publish(0)/redirect", "{target}");
    }
    let back = edited(to("www.shop.example"), |site| {
        site.domain = "a.example".into();
    });
    let mut circle = to("a.example");
    circle.routing.published.extend(back.routing.published);
    assert_eq!(refused(circle), "/publish(0)/redirect");
    let with_protocol = edited(to("shop.example"), |site| site.is_http2 = true);
    assert_eq!(refused(with_protocol), "/publish(0)/redirect");
    let whole = edited(site("/a", "a.example/"), |site| site.strips_prefix = true);
    assert_eq!(refused(whole), "/publish(0)/stripPrefix");
}

#[test]
fn a_released_domain_stays_with_its_group_for_a_week_in_a_new_cluster() {
    use tepui_core::access::{Rights, Verb};
    let publish_as = |bench: &mut Bench, groups: &[&str], address: &str| {
        let rights = Rights {
            may: vec![Verb::View, Verb::Deploy],
            apps: (groups.iter().chain(&["/other/%"]))
                .map(|group| String::from(*group))
                .collect(),
            ..Rights::default()
        };
        let app = Arc::new(site("/other/web", address));
        let apps = vec![(app.id.clone(), AppChange::Replace(app))];
        let change = Change::Apps {
            apps,
            mode: Mode::Put,
        };
        let request = Request::Plan {
            intent: Intent::of(change, true),
            rights: Arc::new(rights),
        };
        bench.request(request).is_ok()
    };
    let mut bench = Bench::new();
    bench.deploy(&site("/shop/web", "www.shop.example/"));
    bench.change(Change::DeleteApp(path("/shop/web")));
    bench.fail_over();
    for address in ["www.shop.example/", "*.shop.example/"] {
        assert!(!publish_as(&mut bench, &["/other"], address));
    }
    assert!(publish_as(
        &mut bench,
        &["/other", "/shop"],
        "www.shop.example/"
    ));
    bench.wait(Duration::from_secs(7 * 24 * 3_600));
    assert!(publish_as(&mut bench, &["/other"], "www.shop.example/"));
}
