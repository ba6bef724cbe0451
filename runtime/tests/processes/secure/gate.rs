//! Tests the access check in front of every server: routes, streams, request floods and the audit
//! log.

use crate::support::WAIT_TIMEOUT;
use crate::support::secure::{SecureCluster, basic};
use crate::support::until;
use serde_json::{Value, json};
use tepui_process::access::PERMITS_MAX;
use tepui_testkit::http::{Connection, IN_JSON, Response, read_record};
use tepui_testkit::identity::Identity;

/// Routes that reveal only that a server is running, which one leads, or where to log in.
const OPEN: [&str; 9] = [
    "/health",
    "/version",
    "/redirect",
    "/ping",
    "/v2/leader/self",
    "/tepui/v1/leads",
    "/tepui/v1/ready",
    "/ui/login",
    "/ui/logout",
];

/// Routes that check a secret in the request, and refuse an empty one.
const WITH_OWN_SECRET: [&str; 2] = ["/security/join", "/security/renew"];

/// Routes for any authenticated caller. They describe the caller, or how to reach the cluster, or
/// they serve the manual.
const FOR_ANY_NAME: [&str; 9] = [
    "/manual",
    "/manual/x",
    "/security/whoami",
    "/security/login",
    "/security/ticket",
    "/security/status",
    "/security/authority",
    "/masters",
    "/master/",
];

/// Routes that agents need. Other tests check what they return to which agent.
const FOR_AGENTS: [&str; 8] = [
    "/backups/transfer",
    "/hosts/addresses",
    "/images/blobs/x",
    "/images/locate",
    "/security/hosts/update",
    "/security/whois",
    "/security/secrets/fetch",
    "/v2/network/poll",
];

/// A valid request, for the routes where the required permission depends on the call.
fn body_for(path: &str) -> Value {
    let framework = json!({ "framework_info": { "user": "www", "name": "x" } });
    match path {
        _ if path.ends_with("/api/v1/scheduler") => {
            json!({ "type": "SUBSCRIBE", "subscribe": framework })
        }
        _ if path.contains("/api/v1") => json!({ "type": "GET_STATE" }),
        _ => json!({}),
    }
}

/// Whether `answer` is acceptable for a caller without permission: it must have the status
/// `refusal`, unless the route is exempt, for example because it is in `OPEN` or `FOR_AGENTS`.
fn is_expected(path: &str, who: &str, refusal: u16, answer: &Response) -> bool {
    let is = |list: &[&str]| list.iter().any(|own| path.ends_with(own));
    let has_name = refusal == 403;
    answer.status == refusal
        || is(&OPEN)
        || is(&WITH_OWN_SECRET) && (400..500).contains(&answer.status)
        || has_name && (FOR_ANY_NAME.contains(&path) || answer.status == 405)
        // The web UI has no such path.
        || has_name && path == "/ui/x" && answer.status == 404
        || who == "an agent" && is(&FOR_AGENTS)
        || ["/", "/ui"].contains(&path) && answer.body.is_empty()
}

/// A path that matches `pattern`.
fn filled(pattern: &str) -> String {
    let mut parts = pattern.split(['{', '}']);
    let mut path = String::new();
    while let Some(text) = parts.next() {
        path.push_str(text);
        path.extend(parts.next().map(|_| "x"));
    }
    path
}

#[test]
fn every_route_refuses_unauthenticated_and_unauthorized_callers() {
    let mut cluster = SecureCluster::start(&[]);
    let agent = cluster.join("agent", &[]);
    let audit = cluster.operator().get(cluster.master(), "/security/audit");
    assert!(audit.text().contains("Joined"), "{}", audit.text());
    let callers = [
        ("no TLS", Identity::default(), 401),
        ("no name", cluster.anonymous(), 401),
        (
            "a wrong token",
            cluster.bearer(&format!("{}0", cluster.token)),
            401,
        ),
        (
            "no permissions",
            cluster.bearer(&cluster.principal("none", &json!({}))),
            403,
        ),
        ("an agent", cluster.as_host(agent), 403),
    ];
    let mut passed = Vec::new();
    for server in [
        cluster.master(),
        cluster.agent(),
        cluster.service(),
        cluster.cron(),
    ] {
        let routes = cluster
            .operator()
            .get(server, "/debug/routes")
            .expect(200)
            .json();
        let routes: Vec<String> = routes
            .as_array()
            .unwrap()
            .iter()
            .map(|one| filled(one.as_str().unwrap()))
            .chain([String::from("/a/new/route")])
            .collect();
        assert!(routes.len() > 30, "{server} lists only {routes:?}");
        for (path, (who, client, refusal)) in routes
            .iter()
            .flat_map(|path| callers.iter().map(move |one| (path, one)))
        {
            for method in ["GET", "POST", "PUT", "DELETE"] {
                let answer = client.call(server, method, path, &body_for(path));
                if !is_expected(path, who, *refusal, &answer) {
                    passed.push(format!(
                        "{method} {server}{path} with {who}: {}",
                        answer.status
                    ));
                }
            }
        }
    }
    assert!(passed.is_empty(), "{}", passed.join("\n"));
}

#[test]
fn the_audit_log_has_no_preview_and_names_only_the_apps_that_have_changed() {
    let cluster = SecureCluster::start(&[]);
    let permissions = json!({ "may": ["run"], "apps": ["/shop/%"], "users": ["www"] });
    let shop = cluster.bearer(&cluster.principal("shop", &permissions));
    let service = cluster.service();
    let group = |cmd: &str| {
        let app = |id, cmd| json!({ "id": id, "cmd": cmd, "user": "www", "instances": 0 });
        json!({ "id": "/shop", "apps": [app("db", "true"), app("web", cmd)] })
    };
    let operator = cluster.operator();
    operator
        .post(service, "/v2/groups", &group("old"))
        .expect(201);
    let changes = json!([{ "do": "put-group", "definition": group("new") }]);
    let order = json!({ "changes": changes, "force": true, "start_empty": [] });
    // The second apply changes nothing.
    for route in ["/tepui/v1/plan", "/tepui/v1/apply", "/tepui/v1/apply"] {
        shop.post(service, route, &order).expect(200);
    }
    let audit = operator.get(service, "/security/audit?principal=shop");
    let brief = |line: &Value| json!([line["action"], line["object"], line["status"]]);
    let lines: Vec<Value> = audit.json().as_array().unwrap().iter().map(brief).collect();
    assert_eq!(lines, [json!(["update_apps", "app /shop/web", 200])]);
}

#[test]
fn a_deleted_principal_loses_its_streams_and_the_audit_log_has_what_it_did() {
    let cluster = SecureCluster::start(&[]);
    let permissions = json!({ "may": ["run"], "apps": ["/shop/%"], "users": ["www"] });
    let token = cluster.principal("shop", &permissions);
    let shop = cluster.bearer(&token);
    let service = cluster.service();
    let app = |id: &str| json!({ "id": id, "cmd": "true", "user": "www", "instances": 0 });
    shop.post(service, "/v2/apps", &app("/shop/web"))
        .expect(201);
    // A dry run is audited only if it is refused.
    let dry_run = "/v2/apps?dryRun=true";
    shop.post(service, dry_run, &app("/shop/new")).expect(200);
    shop.post(service, dry_run, &app("/bank")).expect(403);
    let forged = [("x-tepui-for", "e30=")];
    shop.send(service, "GET", "/v2/apps", &forged, b"")
        .expect(403);
    let audit = cluster
        .operator()
        .get(service, "/security/audit?principal=shop");
    assert!(!audit.text().contains(&token));
    let brief = |line: &Value| json!([line["action"], line["object"], line["status"]]);
    let lines: Vec<Value> = audit.json().as_array().unwrap().iter().map(brief).collect();
    let expected = [
        json!(["update_apps", "app /shop/web", 201]),
        json!(["update_apps", "app /bank", 403]),
        json!(["", "", 403]),
    ];
    assert!(
        lines.len() == 3 && expected.iter().all(|line| lines.contains(line)),
        "{lines:?}"
    );

    let viewer = cluster.bearer(&cluster.principal("viewer", &json!({ "may": ["view"] })));
    let refused = viewer.post(service, "/v2/volumes", &json!({})).expect(403);
    assert!(refused.text().contains("may not manage_data anywhere"));

    let mut events = Connection::open_as(&shop, service, WAIT_TIMEOUT).unwrap();
    events.send("GET", "/v2/events", &[("Accept", "text/event-stream")], b"");
    let streams_are = |count: &str| {
        let metrics = cluster
            .operator()
            .get(service, "/metrics/prometheus")
            .text();
        let line = metrics
            .lines()
            .find(|line| line.contains("streams_active") && !line.starts_with('#'));
        line?.ends_with(count).then_some(())
    };
    until("the stream is open", || streams_are(" 1"));
    cluster.post("/security/principals/delete", &json!({ "id": "shop" }));
    until("the stream is closed", || streams_are(" 0"));
    shop.get(service, "/v2/apps").expect(401);

    cluster.hosts[0].restart_part("service");
    until("the line has outlasted the scheduler", || {
        let lines = cluster.run(&["audit", "--principal=shop"]).stdout;
        String::from_utf8_lossy(&lines)
            .contains("app /shop/web")
            .then_some(())
    });
    a_stream_ends_when_its_token_expires(&cluster);
}

fn a_stream_ends_when_its_token_expires(cluster: &SecureCluster) {
    cluster.principal("viewer", &json!({ "may": ["view"], "roles": ["%"] }));
    let (mut stream, viewer) = cluster.with_short_token("viewer", |viewer| {
        let mut stream = Connection::open_as(viewer, cluster.master(), WAIT_TIMEOUT).unwrap();
        stream.send("POST", "/api/v1", IN_JSON, br#"{"type":"SUBSCRIBE"}"#);
        (Response::read_head(&mut stream.reader).ok()?.status == 200)
            .then(|| (stream, viewer.clone()))
    });
    // Read in a loop with a deadline. Heartbeats keep arriving, so a single read to the end would
    // never time out.
    let end = until("the stream is cut", || {
        read_record(&mut stream.reader).err()
    });
    assert_ne!(end.kind(), std::io::ErrorKind::WouldBlock);
    // Retry, because the master caches the result of checking a token.
    until("the token is refused", || {
        (viewer.get(cluster.master(), "/state").status == 401).then_some(())
    });
}

/// Begins requests without sending their bodies, until a further one is refused.
fn flood(who: &Identity, master: &str, path: &str) -> Vec<Connection> {
    const THREADS: usize = 16;
    // Open all connections before starting any request. TLS handshakes are slow, and an unfinished
    // body times out.
    let open = |_| {
        let mut connection = Connection::open_as(who, master, WAIT_TIMEOUT).unwrap();
        connection.ask("GET", "/health", &[], b"").unwrap();
        connection
    };
    let some = || Vec::from_iter((0..PERMITS_MAX / THREADS).map(open));
    let mut held: Vec<Connection> = std::thread::scope(|scope| {
        let threads = [(); THREADS].map(|()| scope.spawn(some));
        threads
            .into_iter()
            .flat_map(|one| one.join().unwrap())
            .collect()
    });
    let begin = |connection: &mut Connection| {
        let head = connection.head("POST", path, IN_JSON, Some(9));
        connection.write_all(head.as_bytes()).unwrap();
    };
    held.iter_mut().for_each(begin);
    until("the flood is refused", || {
        // Add another request on each attempt, because the previous probe may have taken the slot
        // of one of the flood's requests.
        let mut one_more = open(0);
        begin(&mut one_more);
        held.push(one_more);
        (who.get(master, "/state").status == 429).then_some(())
    });
    held
}

#[test]
fn a_flood_from_one_principal_does_not_block_others() {
    let cluster = SecureCluster::start(&[]);
    let permissions = json!({ "may": ["view"], "roles": ["%"], "apps": ["%"], "jobs": ["%"] });
    let plain = |name: &str| {
        Identity::default().authorized(&basic(name, &cluster.principal(name, &permissions)))
    };
    let eager = plain("eager");
    let other = plain("other");
    let master = cluster.master();
    let refused = other.get(master, "/state").expect(401).text();
    assert!(refused.contains("tepui security plain"), "{refused}");
    cluster.post(
        "/security/plain_networks",
        &json!({ "networks": ["127.0.0.0/8"] }),
    );
    let held = flood(&eager, master, "/api/v1");
    other.get(master, "/state").expect(200);
    drop(held);
    until("its places are free", || {
        (eager.get(master, "/state").status == 200).then_some(())
    });
    // Unauthenticated callers are counted by their address.
    flood(&cluster.anonymous(), master, "/security/join");
}
