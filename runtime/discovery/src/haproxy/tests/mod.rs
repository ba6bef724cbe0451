//! Renders configurations, and runs HAProxy with them if it is installed.

mod published;
mod sites;

use super::*;
use crate::catalog::{App, Catalog, Port, ServicePort, Task};
use crate::source::Traffic;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

/// The number of backends that the default template has for routes without HTTPS.
const FIXED_BACKENDS: usize = 4;

fn app(id: &str, service_port: u16, labels: &[(&str, &str)], ports: &[u16]) -> App {
    let task = |port: &u16| Task {
        host: String::from("127.0.0.1"),
        ports: vec![Port::new(*port, None, "tcp")],
        is_healthy: true,
        ..Task::default()
    };
    let label = |(key, value): &(&str, &str)| (format!("HAPROXY_{key}"), (*value).to_owned());
    App {
        id: id.into(),
        labels: labels.iter().map(label).collect(),
        ports: vec![ServicePort {
            number: service_port,
            is_http: true,
        }],
        tasks: ports.iter().map(task).collect(),
        ..App::default()
    }
}

fn snapshot(apps: &[App]) -> Snapshot {
    let catalog = Catalog {
        apps: apps.iter().cloned().map(Arc::new).collect(),
        ..Catalog::default()
    };
    Snapshot {
        catalog: Arc::new(catalog),
        ..Snapshot::default()
    }
}

fn settings(http_port: u16, health_port: u16) -> Settings {
    Settings {
        ip: Ipv4Addr::LOCALHOST.into(),
        http_port,
        https_port: 443,
        health_port,
        template_ports: BTreeSet::new(),
        group: String::from("*"),
        account: Account::by_default(true),
        chroot: None,
        relay: None,
        trusted_proxies: Vec::new(),
        is_managed: false,
        reserved_ports: BTreeSet::new(),
        task_ports: Vec::new(),
        is_supervised: true,
        keeps_idle_connections: true,
        supports_publish: true,
        supports_rewrites: true,
        publishable_ports: None,
    }
}

/// The program in `TEPUI_TEST_HAPROXY`, or else the installed HAProxy. Skips the test without one.
fn installed_haproxy() -> Option<PathBuf> {
    let name = std::env::var_os("TEPUI_TEST_HAPROXY").unwrap_or_else(|| "haproxy".into());
    let haproxy = find(PathBuf::from(name));
    if !haproxy.is_absolute() {
        tepui_needs::skip("haproxy is not installed");
        return None;
    }
    Some(haproxy)
}

async fn features() -> Features {
    let directory = tempfile::tempdir().unwrap();
    let haproxy = installed_haproxy().unwrap();
    let features = Features::of(&haproxy, &directory.path().join("cfg")).await;
    features.unwrap()
}

fn default_template() -> Template {
    Template::new(template::DEFAULT.to_owned()).unwrap()
}

/// Renders the HAProxy configuration for `apps`. Returns the lines that begin with `word`, with
/// that prefix removed, and the number of warnings.
fn lines(settings: &Settings, apps: &[App], word: &str) -> (Vec<String>, usize) {
    let model = Model::new(settings, &snapshot(apps), "", &|_| Ok(()));
    let text = default_template().render(&model).unwrap();
    let found = text
        .lines()
        .filter_map(|line| line.trim().strip_prefix(word));
    (
        found.map(str::to_owned).collect(),
        model.warnings.problems().len(),
    )
}

#[test]
fn only_healthy_instances_of_the_group_are_served() {
    let mut web = app("/web", 10_000, &[("GROUP", "inner,outer")], &[1, 2, 3]);
    web.tasks[1].is_healthy = false;
    web.tasks[2].host = String::from("unknown\n  server evil");
    let disabled = [("GROUP", "outer"), ("0_ENABLED", "False")];
    let apps = [
        web,
        app("/db", 10_001, &[], &[4]),
        app("/off", 10_002, &disabled, &[5]),
    ];
    let settings = Settings {
        group: String::from("outer"),
        ..settings(80, 9090)
    };
    // Skip the first `server` line, which points to HAProxy itself.
    assert_eq!(
        lines(&settings, &apps, "server ").0[1..],
        ["127.0.0.1_1 127.0.0.1:1"]
    );
}

#[test]
fn hostile_labels_reach_no_configuration() {
    let values = [
        "a\nevil",
        "a } evil {",
        "a#evil",
        "\"$evil\"",
        "-f evil",
        "/a\\ evil",
        "/a\revil",
    ];
    let template = "{% for s in services %}{{ s.app }} {{ s.labels }}{% endfor %}";
    let template = Template::new(format!("{}{template}", template::DEFAULT)).unwrap();
    for key in [
        "0_VHOST",
        "0_PATH",
        "0_MODE",
        "0_BALANCE",
        "0_PORT",
        "0_BACKEND_HEAD",
    ] {
        for value in values {
            let apps = [
                app("/bad", 10_000, &[(key, value)], &[1]),
                app("/good", 10_001, &[], &[2]),
            ];
            let model = Model::new(&settings(80, 9090), &snapshot(&apps), "", &|_| Ok(()));
            let text = template.render(&model).unwrap();
            assert!(
                !text.contains("evil") && text.contains("127.0.0.1:2"),
                "{text}"
            );
            assert_eq!(model.warnings.problems().len(), 1, "{key}={value}");
        }
    }
}

#[test]
fn ports_names_and_routes_are_not_used_twice() {
    let host = ("0_VHOST", "Shop.example");
    let apps = [
        app("/a\nb", 10_000, &[("0_PORT", "10001"), host], &[]),
        app("/a/b", 10_001, &[host], &[]),
        app("/api", 80, &[host, ("0_PATH", "/api")], &[]),
    ];
    let found = |word| lines(&settings(80, 9090), &apps, word);
    let (backends, warnings) = found("backend ");
    assert_eq!(backends[FIXED_BACKENDS..], ["a_b_0", "api_0", "a_b_0:2"]);
    assert_eq!(warnings, 3);
    assert_eq!(found("bind 127.0.0.1:").0, ["9090", "80", "10001"]);
    let routes = [
        "api_0 if { req.hdr(host),field(1,:) -i shop.example } { path_beg /api }",
        "a_b_0 if { req.hdr(host),field(1,:) -i shop.example }",
    ];
    assert_eq!(found("use_backend ").0[1..3], routes);
}

#[test]
fn a_new_application_takes_neither_port_nor_route_from_an_older_one() {
    let host = [("0_VHOST", "shop.example")];
    let old = app("/shop", 10_000, &host, &[1]);
    let both = [app("/blog", 10_000, &host, &[2]), old.clone()];
    let mut text = String::new();
    for apps in [&[old][..], &both, &both] {
        let model = Model::new(&settings(80, 9090), &snapshot(apps), &text, &|_| Ok(()));
        text = default_template().render(&model).unwrap();
        assert!(text.contains("frontend shop_0"), "{text}");
        assert!(text.contains("use_backend shop_0"), "{text}");
    }
}

/// HAProxy 3.3 rejects a file in which two sections have the same name.
#[test]
fn no_two_sections_have_the_same_name() {
    let ids = ["/web", "/web_0.in", "/a/b", "/a_b", "/http", "/health"];
    let numbered = ids.iter().zip(10_000..);
    let apps: Vec<App> = numbered
        .map(|(id, port)| app(id, port, &[("0_PATH", id)], &[1]))
        .collect();
    let names = ["frontend ", "backend "].map(|word| lines(&settings(80, 9090), &apps, word).0);
    let names = BTreeSet::from_iter(names.concat());
    assert_eq!(names.len(), 2 * ids.len() + 2 + FIXED_BACKENDS, "{names:?}");
}

#[test]
fn connections_do_not_depend_on_haproxys_defaults() {
    let behind_a_proxy = Settings {
        trusted_proxies: vec!["10.0.0.1".parse().unwrap()],
        ..settings(80, 9090)
    };
    let values = |keyword| lines(&behind_a_proxy, &[], keyword).0;
    assert_eq!(values("timeout http-keep-alive "), ["75s"]);
    assert_eq!(values("mworker-max-reloads "), ["1000000000"]);
}

#[test]
fn the_user_can_be_chosen() {
    let users = |account| {
        let settings = Settings {
            account,
            ..settings(80, 9090)
        };
        lines(&settings, &[], "user ").0
    };
    assert_eq!(users(Some(Account::named("root").unwrap())), ["root"]);
    assert_eq!(users(None), [""; 0]);
    assert!(Account::named("no such user").is_err());
}

async fn listener() -> (TcpListener, u16) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    (listener, port)
}

/// An HTTP server that answers with `text`.
async fn instance(text: &'static str) -> u16 {
    let (listener, port) = listener().await;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let _ = stream.read(&mut [0; 4096]).await;
            let _ = stream
                .write_all(format!("HTTP/1.0 200 OK\r\n\r\n{text}").as_bytes())
                .await;
        }
    });
    port
}

async fn connect(port: u16) -> TcpStream {
    TcpStream::connect(("127.0.0.1", port)).await.unwrap()
}

async fn get(port: u16) -> String {
    get_on(connect(port).await).await
}

async fn get_on(mut stream: TcpStream) -> String {
    let request = b"GET / HTTP/1.0\r\nHost: SHOP.example:80\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer.rsplit("\r\n").next().unwrap().to_owned()
}

#[tokio::test]
async fn haproxy_is_reloaded_taken_over_and_kept_from_bad_configurations() {
    let Some(haproxy) = installed_haproxy() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("new/haproxy.cfg");
    let old = instance("old").await;
    let new = instance("new").await;
    let (_occupied, occupied_port) = listener().await;
    let free = [listener().await, listener().await, listener().await];
    let [http_port, health_port, service_port] = free.map(|(_, port)| port);
    let keeps_idle_connections = features().await.keeps_idle_connections;
    let balancer = |template| {
        let reload = Reload::Own(Box::new(Process::new(&haproxy, &path)));
        let settings = Settings {
            keeps_idle_connections,
            ..settings(http_port, health_port)
        };
        Balancer::new(settings, template, haproxy.clone(), path.clone(), reload)
    };
    let labels = [("0_VHOST", "shop.example"), ("0_STICKY", "true")];
    let state = |ports: &[u16]| {
        let other = app("/other", occupied_port, &[], &[old]);
        snapshot(&[other, app("/web", service_port, &labels, ports)])
    };
    let mut first = balancer(default_template());
    // Ports 1 and 2 simulate tasks that are down, because nothing listens on them.
    first.apply(&state(&[1, 2, old])).await.unwrap();
    for port in [service_port, service_port, http_port] {
        assert_eq!(get(port).await, "old");
    }
    // Connections are accepted in order, so the response on the second connection proves that the
    // old worker has accepted `idle`.
    let idle = connect(service_port).await;
    assert_eq!(get(service_port).await, "old");
    let connected = Instant::now();
    let master = Process::new(&haproxy, &path);
    let info = master.ask("@1 show info\n").await.unwrap();
    let pid = info.lines().find_map(|line| line.strip_prefix("Pid: "));
    let status = std::fs::read_to_string(format!("/proc/{}/status", pid.unwrap())).unwrap();
    assert!(!status.contains("Uid:\t0\t"), "{status}");
    let old_info = format!("@!{} show info\n", pid.unwrap());
    // Simulate a `tepui haproxy` that is killed: it leaves HAProxy running.
    std::mem::forget(first);
    let mut second = balancer(default_template());
    assert!(second.keep_running().await);
    second.apply(&state(&[new])).await.unwrap();
    // The old worker accepts connections until it has received its signal.
    let accepts = |info: String| info.contains("Stopping: 0");
    let stopped = async { while master.ask(&old_info).await.is_some_and(accepts) {} };
    timeout(Duration::from_secs(60), stopped).await.unwrap();
    assert_eq!(get(service_port).await, "new");
    // HAProxy closes a connection without a request after 15 seconds.
    if keeps_idle_connections && connected.elapsed() < Duration::from_secs(10) {
        assert_eq!(get_on(idle).await, "new");
    }

    let good = std::fs::read_to_string(&path).unwrap();
    let mut broken = balancer(Template::new(String::from("nonsense\n")).unwrap());
    let error = broken.apply(&state(&[old])).await.unwrap_err();
    assert!(error.contains("nonsense"), "{error}");
    let mut reported = broken.status.as_ref().unwrap().problems.iter();
    assert!(reported.any(|one| one.app.is_none() && one.text.contains("HAProxy rejects")));
    assert_eq!(std::fs::read_to_string(&path).unwrap(), good);
}

#[test]
fn balancers_with_different_files_have_different_names() {
    let named = |output: &str| name(None, Ipv4Addr::UNSPECIFIED.into(), 9090, Path::new(output));
    assert_ne!(named("/a.cfg"), named("/b.cfg"));
    assert!(named(&"/é".repeat(500)).len() <= 300);
}

#[tokio::test]
async fn requests_are_counted_in_workers_that_were_replaced() {
    let Some(haproxy) = installed_haproxy() else {
        return;
    };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cfg");
    let socket = directory.path().join("stats");
    let [health_port, port] = [listener().await, listener().await].map(|(_, port)| port);
    let apps = snapshot(&[app("/web", port, &[], &[instance("web").await])]);
    let settings = Settings {
        keeps_idle_connections: features().await.keeps_idle_connections,
        ..settings(80, health_port)
    };
    let mut model = Model::new(&settings, &apps, "", &|_| Ok(()));
    model.counters = Some(model::Counters {
        path: socket.display().to_string(),
        uid: None,
    });
    std::fs::write(&path, default_template().render(&model).unwrap()).unwrap();
    let mut process = Process::new(&haproxy, &path);
    let mut workers = meter::Workers::default();
    process.load().await.unwrap();
    get(port).await;
    assert_eq!(workers.sample(&socket).await, None);
    get(port).await;
    // Reload HAProxy twice without a sample in between, so that the second worker is replaced
    // before it was ever sampled.
    for _ in 0..2 {
        workers.connect(&socket).await;
        process.load().await.unwrap();
    }
    let rate = |all: Option<BTreeMap<String, Traffic>>| Some(all?["web_0"].requests_per_second);
    let is_counted = rate(workers.sample(&socket).await) > Some(0.0);
    assert_eq!(is_counted, features().await.has_counters_in_old_workers());
    assert_eq!(rate(workers.sample(&socket).await), Some(0.0));
    std::fs::remove_file(&socket).unwrap();
    assert_eq!(workers.sample(&socket).await, None);
}

const BANK: [(&str, &str); 2] = [("0_VHOST", "bank.example"), ("0_TLS_SECRET", "bank/tls")];

#[test]
fn no_application_gets_the_https_port_while_one_names_a_certificate() {
    let settings = settings(80, 9090);
    let render = |apps: &[App], previous: &str| {
        let model = Model::new(&settings, &snapshot(apps), previous, &|_| Ok(()));
        (default_template().render(&model).unwrap(), model.claims)
    };
    let invalid = [BANK[0], BANK[1], ("0_MODE", "unknown")];
    for shop in [
        app("/a-shop", 443, &[], &[]),
        app("/a-shop", 0, &[("0_PORT", "443")], &[]),
    ] {
        let (alone, _) = render(std::slice::from_ref(&shop), "");
        assert!(alone.contains(":443"), "{alone}");
        for previous in ["", &alone] {
            let (text, claims) = render(&[shop.clone(), app("/bank", 0, &BANK, &[])], previous);
            assert!(!text.contains(":443") && claims.len() == 1, "{text}");
            let (text, _) = render(&[shop.clone(), app("/bank", 0, &invalid, &[])], previous);
            assert!(!text.contains(":443"), "{text}");
        }
    }
}

#[test]
fn a_certificate_of_another_group_reserves_no_port() {
    let settings = Settings {
        group: String::from("inner"),
        ..settings(80, 9090)
    };
    let own = app("/own", 443, &[("GROUP", "inner")], &[]);
    let apps = [own, app("/bank", 0, &BANK, &[])];
    assert_eq!(
        lines(&settings, &apps, "bind 127.0.0.1:").0,
        ["9090", "443"]
    );
}

#[test]
fn no_application_gets_a_port_of_the_template() {
    let own = "listen public\n  bind :8443,[::]:8444 ssl crt site.pem\n  bind 192.0.2.1:8445\n";
    let template = Template::new(format!("{}{own}", template::DEFAULT)).unwrap();
    let mut settings = settings(80, 9090);
    settings.template_ports = template_ports(&template, &settings);
    let apps = [8443, 8444, 8445].map(|port| app(&format!("/a{port}"), port, &[], &[]));
    let (ports, warnings) = lines(&settings, &apps, "bind 127.0.0.1:");
    assert_eq!((ports.join(" ").as_str(), warnings), ("9090 8445", 2));
}

#[test]
fn a_new_balancer_gives_a_host_name_to_the_owner_of_its_certificate() {
    let dotted = [("0_VHOST", "bank.example."), ("0_TLS_SECRET", "shop/tls")];
    let apps = [
        app("/a-dotted", 0, &dotted, &[]),
        app("/a-plain", 0, &BANK[..1], &[]),
        app("/bank", 0, &BANK, &[]),
    ];
    let model = Model::new(&settings(80, 9090), &snapshot(&apps), "", &|_| Ok(()));
    let claimants = Vec::from_iter(model.claims.iter().map(|claim| &claim.app));
    assert_eq!(claimants, ["/bank"]);
    let routes = lines(&settings(80, 9090), &apps, "use_backend bank_0 ").0;
    assert_eq!(routes, ["if { req.hdr(host),field(1,:) -i bank.example }"]);
}

#[test]
fn a_path_without_the_secret_of_its_host_gets_a_warning() {
    let tls = [("0_VHOST", "shop.example"), ("0_TLS_SECRET", "shop/tls")];
    let plain = [("0_VHOST", "shop.example"), ("0_PATH", "/api")];
    let apps = snapshot(&[app("/api", 0, &plain, &[]), app("/shop", 0, &tls, &[])]);
    let mut model = Model::new(&settings(80, 9090), &apps, "", &|_| Ok(()));
    model.serve_https(Ipv4Addr::LOCALHOST.into(), String::new(), |_| true);
    let warning = model.warnings.problems().remove(0);
    assert_eq!(warning.app.as_deref(), Some("/api"));
    assert!(
        warning
            .text
            .starts_with("https://shop.example/api does not reach")
    );
}
