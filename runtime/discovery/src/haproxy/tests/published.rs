//! Tests `publish`, its precedence over labels, and the managed mode.

use super::*;
use crate::catalog::{Endpoint, Listener, Publication, Site, Upstream};

pub(super) fn domain(name: &str, path: Option<&str>) -> Site {
    Site {
        domain: name.to_owned(),
        path: path.map(str::to_owned),
        ..Site::default()
    }
}

pub(super) fn publishing(mut app: App, listeners: &[Listener]) -> App {
    let upstream = |task: &Task| Upstream {
        task: task.id.clone(),
        endpoint: Endpoint {
            host: task.host.clone(),
            port: task.ports[0].number,
        },
        accepts_traffic: true,
    };
    let publication = |listener: &Listener| Publication {
        listener: listener.clone(),
        upstreams: app.tasks.iter().map(upstream).collect(),
    };
    app.routing.published = listeners.iter().map(publication).collect();
    app
}

pub(super) fn problems(settings: &Settings, apps: &[App]) -> Vec<String> {
    let model = Model::new(settings, &snapshot(apps), "", &|_| Ok(()));
    let all = model.warnings.problems().into_iter();
    all.map(|one| format!("{}: {}", one.app.unwrap_or_default(), one.text))
        .collect()
}

#[test]
fn labels_yield_to_published_domains() {
    let shop = [Listener::Domain(domain("shop.example", Some("/v1")))];
    let host = ("0_VHOST", "shop.example");
    let apps = [
        app("/a/dotted", 0, &[("0_VHOST", "Shop.example.")], &[]),
        app("/a/path", 0, &[("0_PATH", "/admin")], &[]),
        app("/shop/docs", 0, &[host, ("0_PATH", "/docs")], &[]),
        app("/shop/old", 0, &[host, ("0_PATH", "/v1/")], &[]),
        publishing(app("/shop/web", 0, &[], &[]), &shop),
    ];
    let settings = settings(80, 9090);
    let routes = lines(&settings, &apps, "use_backend ").0;
    let backends = routes
        .iter()
        .filter_map(|line| line.split([' ', ':']).next());
    let expected = [
        "shop_docs_0",
        "unpublished",
        "shop_web",
        "unpublished",
        "a_path_0",
    ];
    assert_eq!(Vec::from_iter(backends.skip(1)), expected);
    let problems = problems(&settings, &apps);
    assert!(problems[0].starts_with("/a/dotted: shop.example. is left out"));
    assert!(problems[1].starts_with("/shop/old: shop.example/v1/ is served by another app"));
    assert_eq!(problems.len(), 2);
}

#[test]
fn a_managed_balancer_opens_only_what_is_published() {
    let ports = [5432, 5050, 443].map(Listener::Tcp);
    let apps = [
        publishing(app("/db", 10_000, &[("GROUP", "inner")], &[]), &ports),
        app("/explicit", 10_001, &[("0_PORT", "2222")], &[]),
        app(
            "/inner",
            10_002,
            &[("0_PORT", "2223"), ("GROUP", "inner")],
            &[],
        ),
        app("/plain", 10_003, &[("GROUP", "external")], &[]),
    ];
    let managed = Settings {
        is_managed: true,
        account: None,
        reserved_ports: TEPUI_PORTS.into(),
        ..settings(80, 9090)
    };
    // Without a relay, the health port is opened, but only on loopback.
    let (bound, warnings) = lines(&managed, &apps, "bind 127.0.0.1:");
    assert_eq!(
        (bound.join(" ").as_str(), warnings),
        ("9090 80 5432 2222", 2)
    );
    let external = Settings {
        group: String::from("external"),
        ..settings(80, 9090)
    };
    assert_eq!(
        lines(&external, &apps, "bind 127.0.0.1:").0,
        ["9090", "10003"]
    );
}

#[test]
fn the_ports_of_tasks_cannot_be_published() {
    let ports = [30_999, 31_000, 32_001].map(Listener::Tcp);
    let apps = [
        publishing(app("/db", 0, &[], &[]), &ports),
        app("/label", 0, &[("0_PORT", "32000")], &[]),
    ];
    let managed = Settings {
        is_managed: true,
        account: None,
        task_ports: vec![port_range("31000-32000").unwrap()],
        ..settings(80, 9090)
    };
    let (bound, warnings) = lines(&managed, &apps, "bind 127.0.0.1:");
    assert_eq!(bound, ["9090", "80", "30999", "32001"]);
    assert_eq!(warnings, 2);
    assert!(problems(&managed, &apps)[0].contains("gives the ports 31000-32000 to tasks"));
}

#[test]
fn a_managed_balancer_reports_that_it_runs_as_nobody() {
    let problems_as = |user, is_managed| {
        let settings = Settings {
            is_managed,
            account: Some(Account::named(user).unwrap()),
            ..settings(80, 9090)
        };
        problems(&settings, &[])
    };
    assert!(problems_as("nobody", true)[0].contains("useradd --system tepui-proxy"));
    assert!(problems_as("nobody", false).is_empty());
    assert!(problems_as("root", true).is_empty());
}

#[test]
fn a_published_port_takes_only_its_own_service_port() {
    let ports = [10_000, 10_001].map(Listener::Tcp);
    let apps = [
        publishing(app("/a/db", 10_000, &[], &[]), &ports),
        app("/b/web", 10_001, &[], &[]),
    ];
    let expected = "/a/db: port 10001 is left out: it is used for another app. Choose another port";
    assert_eq!(problems(&settings(80, 9090), &apps), [expected]);
}

#[test]
fn hostile_publications_reach_no_configuration() {
    let thumbprint = Site {
        acme_thumbprint: Some(String::from("a%[evil]")),
        ..domain("shop.example", None)
    };
    let redirect = Site {
        redirect: Some(String::from("%[evil]")),
        ..domain("www.example", None)
    };
    let sites = [
        redirect,
        domain("a\nevil", None),
        domain("shop.example", Some("/ } evil {")),
        thumbprint,
    ];
    let apps = [publishing(
        app("/web", 0, &[], &[1]),
        &sites.map(Listener::Domain),
    )];
    let (all, warnings) = lines(&settings(80, 9090), &apps, "");
    assert!(!all.concat().contains("evil"));
    assert_eq!(warnings, 4);
}

#[test]
fn an_earlier_template_gets_the_routes_and_a_warning() {
    let text = "{% for route in routes %}{{ route.host }} {{ route.backend }};{% endfor %}";
    let template = Template::new(text.to_owned()).unwrap();
    let settings = Settings {
        supports_publish: template.supports_publish,
        ..settings(80, 9090)
    };
    let site = [Listener::Domain(domain("shop.example", Some("/api")))];
    let apps = [publishing(app("/web", 0, &[], &[1]), &site)];
    let model = Model::new(&settings, &snapshot(&apps), "", &|_| Ok(()));
    let expected = format!("shop.example {};", model.services[0].name);
    assert_eq!(template.render(&model).unwrap(), expected);
    assert!(problems(&settings, &apps)[0].contains("--print_template"));
}

/// Starts a load balancer, and returns it with its HTTP port.
async fn start(path: &Path, apps: &[App]) -> Option<(Balancer, u16)> {
    start_with(path, apps, |_| {}).await
}

pub(super) async fn start_with(
    path: &Path,
    apps: &[App],
    edit: impl FnOnce(&mut Settings),
) -> Option<(Balancer, u16)> {
    let haproxy = installed_haproxy()?;
    let [http_port, health_port] = [listener().await, listener().await].map(|(_, port)| port);
    let mut settings = settings(http_port, health_port);
    settings.keeps_idle_connections = features().await.keeps_idle_connections;
    edit(&mut settings);
    settings.chroot = account::chroot(Some(path));
    settings.relay = Relay::new(path, settings.account.is_some(), settings.chroot.is_some());
    let reload = Reload::Own(Box::new(Process::new(&haproxy, path)));
    let mut balancer = Balancer::new(settings, default_template(), haproxy, path.into(), reload);
    balancer.features = Some(features().await);
    balancer.apply(&snapshot(apps)).await.unwrap();
    Some((balancer, http_port))
}

#[tokio::test]
async fn challenges_are_answered_and_responses_time_out() {
    let directory = tempfile::tempdir().unwrap();
    let site = Site {
        acme_thumbprint: Some(String::from("print")),
        ..domain("shop.example", None)
    };
    let (_silent, silent_port) = listener().await;
    let mut web = publishing(
        app("/web", 0, &[], &[silent_port]),
        &[Listener::Domain(site)],
    );
    web.routing.response_timeout = Some(Duration::from_secs(1));
    let Some((_balancer, port)) = start(&directory.path().join("cfg"), &[web]).await else {
        return;
    };
    let ask = async |token: &str| {
        let path = format!("/.well-known/acme-challenge/{token}");
        let request = format!("GET {path} HTTP/1.0\r\nHost: shop.example\r\n\r\n");
        let mut stream = connect(port).await;
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        let read = timeout(Duration::from_secs(50), stream.read_to_string(&mut answer));
        read.await.unwrap().unwrap();
        answer
    };
    assert!(ask("a-_Z9").await.ends_with("\r\n\r\na-_Z9.print"));
    let answer = ask("a%3Cb").await;
    assert!(answer.contains(" 504 "), "{answer}");
}

#[tokio::test]
async fn dot_segments_are_refused_on_domains_with_published_paths() {
    let directory = tempfile::tempdir().unwrap();
    let sites = [
        domain("shop.example", None),
        domain("whole.example", None),
        domain("shop.example", Some("/public")),
    ];
    let sites = sites.map(Listener::Domain);
    let apps = [
        publishing(app("/a", 0, &[], &[instance("a").await]), &sites[..2]),
        publishing(app("/b", 0, &[], &[instance("b").await]), &sites[2..]),
    ];
    let Some((_balancer, port)) = start(&directory.path().join("cfg"), &apps).await else {
        return;
    };
    for (host, path, status) in [
        ("shop", "/public/../admin", 404),
        ("shop", "/public/%2E%2e/admin", 404),
        ("shop", "/public/..%2fadmin", 404),
        ("shop", "/public/..;/admin", 404),
        ("shop", "/public/..\\admin", 404),
        ("shop", "/public/..", 404),
        ("shop", "/other/../public", 404),
        ("shop", "/./public", 404),
        ("shop", "/public/.hidden/a..b/...?next=/../", 200),
        ("whole", "/a/../b", 200),
    ] {
        let request = format!("GET {path} HTTP/1.0\r\nHost: {host}.example\r\n\r\n");
        let mut stream = connect(port).await;
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.contains(&format!(" {status} ")), "{path}: {answer}");
    }
}

#[tokio::test]
async fn only_the_least_used_old_workers_are_stopped() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cfg");
    let (upstream, upstream_port) = listener().await;
    let port = listener().await.1;
    let db = publishing(app("/db", 0, &[], &[upstream_port]), &[Listener::Tcp(port)]);
    let Some((_balancer, _)) = start(&path, &[db]).await else {
        return;
    };
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = upstream.accept().await {
            tokio::spawn(async move {
                let (mut from, mut to) = stream.split();
                tokio::io::copy(&mut from, &mut to).await
            });
        }
    });
    let echoes = async |stream: &mut TcpStream| {
        stream.write_all(b"x").await.is_ok() && stream.read_exact(&mut [0]).await.is_ok()
    };
    let mut process = Process::new(Path::new("haproxy"), &path);
    let mut streams = Vec::new();
    for count in [3, 1] {
        for _ in 0..count {
            let mut stream = connect(port).await;
            assert!(echoes(&mut stream).await);
            streams.push(stream);
        }
        let pid = process.workers().await.unwrap().current[0];
        process.load().await.unwrap();
        let is_stopping = |info: String| info.contains("Stopping: 1");
        let stopped = async {
            while !(process.ask_worker(pid, "show info").await).is_some_and(is_stopping) {}
        };
        timeout(Duration::from_secs(60), stopped).await.unwrap();
    }
    if features().await.has_counters_in_old_workers() {
        let open = sessions::open(&process, &[]).await.unwrap();
        assert_eq!(open.values().map(|open| open.connections).sum::<u64>(), 4);
    }
    sessions::limit_old_workers(&process, 1).await;
    let closed = async { while echoes(&mut streams[3]).await {} };
    timeout(Duration::from_secs(60), closed).await.unwrap();
    assert!(echoes(&mut streams[0]).await);
}

#[tokio::test]
async fn a_connection_survives_a_failed_reload_and_is_relayed_after_another() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cfg");
    let site = [Listener::Domain(domain("shop.example", None))];
    let web = |port| publishing(app("/web", 0, &[], &[port]), &site);
    let Some((mut balancer, port)) = start(&path, &[web(instance("old").await)]).await else {
        return;
    };
    let idle = connect(port).await;
    assert_eq!(get(port).await, "old");
    let connected = Instant::now();
    let mut process = Process::new(Path::new("haproxy"), &path);
    let pid = process.workers().await.unwrap().current[0];
    let (_occupied, taken) = listener().await;
    let good = std::fs::read_to_string(&path).unwrap();
    let bad = format!("{good}frontend taken\n bind 127.0.0.1:{taken}\n");
    std::fs::write(&path, bad).unwrap();
    assert!(process.load().await.is_err());
    assert_eq!(get(port).await, "old");
    // HAProxy 2.4 lists the worker as old, although it continues to accept connections.
    if features().await.has_counters_in_old_workers() {
        assert_eq!(process.workers().await.unwrap().current, [pid]);
    }

    let mut new = web(instance("new").await);
    new.routing.idle_timeout = Some(Duration::from_secs(5));
    balancer.apply(&snapshot(&[new])).await.unwrap();
    let accepts = |info: String| info.contains("Stopping: 0");
    let info = || process.ask_worker(pid, "show info");
    let stopped = async { while info().await.is_some_and(accepts) {} };
    timeout(Duration::from_secs(60), stopped).await.unwrap();
    // HAProxy closes a connection without a request after 15 seconds.
    if features().await.keeps_idle_connections && connected.elapsed() < Duration::from_secs(10) {
        assert_eq!(get_on(idle).await, "new");
    }
}

#[tokio::test]
async fn a_stop_waits_for_a_request_in_a_worker_that_was_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("cfg");
    let (upstream, upstream_port) = listener().await;
    let port = listener().await.1;
    let mut web = app("/web", port, &[], &[upstream_port]);
    let Some((mut balancer, _)) = start(&path, &[web.clone()]).await else {
        return;
    };
    let response = tokio::spawn(get(port));
    // A health check closes its connection without a request.
    let mut open = loop {
        let (mut stream, _) = upstream.accept().await.unwrap();
        if stream.read(&mut [0; 4096]).await.unwrap_or(0) > 0 {
            break stream;
        }
    };
    let process = Process::new(Path::new("haproxy"), &path);
    let pid = process.workers().await.unwrap().current[0];
    web.draining = std::mem::take(&mut web.tasks);
    web.routing.idle_timeout = Some(Duration::from_secs(5));
    web.routing.drain_timeout = Some(Duration::from_secs(600));
    balancer.apply(&snapshot(&[web])).await.unwrap();
    let is_stopping = |info: String| info.contains("Stopping: 1");
    let stopped =
        async { while !(process.ask_worker(pid, "show info").await).is_some_and(is_stopping) {} };
    timeout(Duration::from_secs(60), stopped).await.unwrap();
    balancer.watch_drains().await;
    assert!(balancer.drains.is_waiting());

    open.write_all(b"HTTP/1.0 200 OK\r\n\r\nlate")
        .await
        .unwrap();
    drop(open);
    assert_eq!(response.await.unwrap(), "late");
    let drained = async {
        while balancer.drains.is_waiting() {
            balancer.watch_drains().await;
        }
    };
    timeout(Duration::from_secs(60), drained).await.unwrap();
}
