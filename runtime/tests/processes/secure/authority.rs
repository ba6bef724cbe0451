//! Tests the masters in their role as the cluster's CA: tokens, certificate renewal, CA rotation,
//! and securing a running cluster.

use crate::support::cluster::{Cluster, free_address};
use crate::support::secure::{SecureCluster, basic};
use crate::support::{processes_with, tepui, until};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tepui_security::api;
use tepui_security::certificates;
use tepui_security::directory::{self, Directory};
use tepui_security::token::Token;
use tepui_testkit::http::Response;
use tepui_testkit::identity::Identity;
use tepui_testkit::node::Node;

#[track_caller]
fn refused(response: Response, status: u16, part: &str) {
    let text = response.expect(status).text();
    assert!(text.contains(part), "{text}");
}

pub(super) fn join(
    directory: &Path,
    master: &str,
    token: &str,
    names: &[&str],
) -> Result<api::HostIdentity, String> {
    let directory = Directory::new(directory);
    let masters = [master.to_owned()];
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let token = token.parse::<Token>().map_err(|error| error.to_string())?;
    let joining = directory::join(&directory, &masters, &token, "127.0.0.9:5050", &names);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(joining).map_err(|refused| refused.why)
}

fn stored(directory: &Path) -> api::HostIdentity {
    Directory::new(directory).identity().unwrap().unwrap()
}

/// A client with the current certificate in `directory`.
fn as_host(directory: &Path) -> Identity {
    let own = stored(directory);
    let key = Directory::new(directory).key().unwrap().to_pem();
    Identity::tls(&own.authorities, Some((&own.chain, &key))).unwrap()
}

fn until_expired(directory: &Path) {
    let end = || stored(directory).validity().unwrap().until;
    until("the certificate has expired", || {
        (certificates::now() > end()).then_some(())
    });
}

/// Returns `token` with the last digit of one of its parts changed.
fn changed(token: &str, part: usize) -> String {
    let mut parts: Vec<String> = token.split('_').map(String::from).collect();
    let last = parts[part].pop();
    parts[part].push(if last == Some('0') { '1' } else { '0' });
    parts.join("_")
}

#[test]
fn each_token_that_cannot_be_used_is_refused_with_its_own_cause() {
    let cluster = SecureCluster::start(&[]);
    let master = cluster.master();
    let first = cluster.path("first");
    let once = cluster.new_token(&json!({ "purpose": "agent", "uses": 1 }));
    let expired = cluster.new_token(&json!({ "purpose": "agent", "ttl_seconds": 0 }));
    let deleted = cluster.new_token(&json!({ "purpose": "agent" }));
    cluster.post(api::DELETE_TOKEN, &json!({ "id": deleted }));
    let joined = join(&first, master, &once, &["127.0.0.8"]).unwrap();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(
        (mode(&first), mode(&first.join("host.key"))),
        (0o700, 0o600)
    );
    assert_eq!(Directory::new(&first).cluster_key_count(), 0);
    assert_eq!(joined.signer, None);
    // Delete the host's identity, as if the response to its join request had been lost, and join
    // again with the same token.
    fs::remove_file(first.join("identity.json")).unwrap();
    let again = join(&first, master, &once, &[]).unwrap();
    assert_eq!(again.name(), joined.name());

    for (token, cause) in [
        (&once, "is used up"),
        (&expired, "has expired"),
        (&deleted, "it was deleted"),
        (&changed(&once, 4), "wrong secret"),
        (&changed(&once, 2), "another cluster"),
        (&cluster.token, "does not join hosts"),
    ] {
        let why = join(&cluster.path("second"), master, token, &[]).unwrap_err();
        assert!(why.contains(cause) && !why.contains(token), "{why}");
    }
    let fresh = cluster.new_token(&json!({ "purpose": "master" }));
    for (token, cause) in [
        (&fresh, "only joins hosts"),
        (&changed(&changed(&fresh, 2), 3), "another cluster"),
        (&changed(&cluster.token, 4), "wrong secret"),
    ] {
        refused(cluster.bearer(token).get(master, api::WHOAMI), 401, cause);
    }

    // A caller that presents a master's public key, but lacks the private key, must get neither the
    // cluster key nor a certificate.
    let key = Directory::new(cluster.hosts[0].path("security"))
        .key()
        .unwrap();
    let public_key = directory::public_key(&key);
    let request = json!({ "token": fresh, "public_key": public_key, "names": [], "address": "" });
    for client in [cluster.anonymous(), as_host(&first)] {
        refused(client.post(master, api::JOIN, &request), 403, "host's key");
        refused(
            client.post(master, api::RENEW, &request),
            403,
            "only a host",
        );
    }
    only_a_host_at_a_masters_address_gets_its_name(&cluster, &fresh);
}

fn only_a_host_at_a_masters_address_gets_its_name(cluster: &SecureCluster, for_master: &str) {
    let (master, directory) = (cluster.master(), cluster.path("master"));
    let joined = join(&directory, master, for_master, &["127.0.0.9"]).unwrap();
    assert_eq!(joined.masters[1], (2, String::from("127.0.0.9:5050")));
    assert_eq!(Directory::new(directory).cluster_key_count(), 1);
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let wanted = ["127.0.0.7", "[::ffff:127.0.0.9]", "127.0.0.9", "127.0.0.1"];
    join(&cluster.path("third"), master, &token, &wanted).unwrap();
    let hosts = cluster.operator().get(master, api::HOSTS).json();
    let mut names = hosts.as_array().unwrap().iter().map(|host| &host["names"]);
    let granted = json!(["127.0.0.7", "127.0.0.1"]);
    assert!(names.any(|names| *names == granted), "{hosts}");
}

#[test]
fn a_ticket_is_good_at_one_host_and_a_revoked_host_is_refused() {
    let cluster = SecureCluster::start(&[]);
    let master = cluster.master();
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let [(own, name), (other, _)] = ["127.0.0.7", "127.0.0.8"].map(|ip| {
        let joined = join(&cluster.path(ip), master, &token, &[ip]).unwrap();
        (as_host(&cluster.path(ip)), joined.name().unwrap())
    });
    let user = cluster.principal("ana", &json!({ "may": ["view"] }));
    let server = json!({ "server": name.uri() });
    let ticket = cluster
        .bearer(&user)
        .post(master, api::TICKET, &server)
        .expect(200)
        .json()["token"]
        .take();
    let whois = json!({ "credential": { "token": ticket }, "plain_from": null });
    let ask = |host: &Identity| host.post(master, api::WHOIS, &whois);
    assert_eq!(ask(&own).json()["Ok"]["name"], "ana");
    refused(ask(&other), 200, "for another server");
    refused(ask(&cluster.operator()), 403, "Only nodes");
    let thief = cluster.bearer(ticket.as_str().unwrap());
    refused(thief.get(master, api::WHOAMI), 401, "for another server");
    let as_operator = json!({ "principal": "operator" });
    for client in [&cluster.bearer(&user), &own] {
        client.post(master, api::LOGIN, &as_operator).expect(403);
    }
    cluster.post(api::DELETE_TOKEN, &json!({ "id": user }));
    refused(ask(&own), 200, "it was deleted");

    cluster.post(api::REVOKE, &json!({ "id": "127.0.0.7" }));
    refused(ask(&own), 401, "was revoked");
    let key = Directory::new(cluster.path("127.0.0.7")).key().unwrap();
    let renew = json!({ "public_key": directory::public_key(&key) });
    refused(own.post(master, api::RENEW, &renew), 403, "was revoked");
    fs::remove_file(cluster.path("127.0.0.7/identity.json")).unwrap();
    let why = join(&cluster.path("127.0.0.7"), master, &token, &[]).unwrap_err();
    assert!(why.contains("was revoked"), "{why}");
    let last = json!({ "id": cluster.hosts[0].ip });
    let revoked = cluster.operator().post(master, api::REVOKE, &last);
    refused(revoked, 409, "not form a majority");
    passwords_work_and_need_tls_or_a_named_network(&cluster);
}

fn passwords_work_and_need_tls_or_a_named_network(cluster: &SecureCluster) {
    let set = |password: &str| {
        let principal = json!([{ "name": "ana", "rights": {}, "password": password }]);
        cluster.post(api::PRINCIPALS, &principal);
    };
    let ask = |client: Identity, password: &str| {
        let client = client.authorized(&basic("ana", password));
        client.get(cluster.master(), api::WHOAMI)
    };
    set("first");
    ask(cluster.anonymous(), "first").expect(200);
    set("second");
    refused(ask(cluster.anonymous(), "first"), 401, "password is wrong");
    for (network, status) in [("127.1.0.0/16", 401), ("127.0.0.0/24", 200)] {
        cluster.post(api::PLAIN_NETWORKS, &json!({ "networks": [network] }));
        ask(Identity::default(), "second").expect(status);
    }
    ask(Identity::default(), "first").expect(401);
}

/// Waits until the leader returns the expected response at `path`. Each attempt creates a new
/// client, because the CAs change.
fn until_answer(
    what: &str,
    (client, masters): (impl Fn() -> Identity, &[&str]),
    (path, body): (&str, Option<&Value>),
    is_wanted: impl Fn(&Value) -> bool,
) -> Value {
    until(what, || {
        let mut answers = masters
            .iter()
            .map(|master| match body {
                Some(body) => client().post(master, path, body),
                None => client().get(master, path),
            })
            .filter(|answer| answer.status == 200);
        answers.next().map(|one| one.json()).filter(&is_wanted)
    })
}

fn active_agents(state: &Value) -> usize {
    let agents = state["slaves"].as_array().unwrap().iter();
    agents.filter(|agent| agent["active"] == true).count()
}

#[test]
fn hosts_renew_while_they_run_and_after_they_have_missed_their_expiry_and_a_rotation() {
    let mut cluster = SecureCluster::start(&["--set=master.certificate_lifetime=6secs"]);
    let agent = cluster.join("agent", &[]);
    let [first, second] = [0, agent].map(|index| cluster.hosts[index].path("security"));
    let master = cluster.master().to_owned();
    let previous = stored(&second);
    let token = cluster.token.clone();
    let masters = [master.as_str()];
    let operator = || {
        Identity::tls(&stored(&first).authorities, None)
            .unwrap()
            .bearer(&token)
    };
    let leader = (&operator, &masters[..]);
    until(
        "both hosts serve after their first certificates end",
        || {
            let is_over = certificates::now() > previous.validity().unwrap().until;
            let state = operator().get(&cluster.hosts[agent].agent, "/state");
            (is_over && state.status == 200).then_some(())
        },
    );

    // Rotate the CA. All hosts renew their certificates when they are notified, and the previous CA
    // is then retired automatically.
    let is_at =
        |number: u64| move |it: &Value| it["authority"] == number && it["is_rotating"] == false;
    until_answer(
        "a rotation",
        leader,
        (api::ROTATE, Some(&json!({}))),
        |_| true,
    );
    until_answer("its end", leader, (api::STATUS, None), is_at(2));
    assert_eq!(Directory::new(&first).cluster_key_count(), 2);

    cluster.hosts[agent].stop();
    until_answer(
        "a rotation",
        leader,
        (api::ROTATE, Some(&json!({}))),
        |_| true,
    );
    let is_left = |status: &Value| status["behind"].as_array().unwrap().len() == 1;
    until_answer("one host is behind", leader, (api::STATUS, None), is_left);
    until("the masters wait for that host", || {
        let answer = operator().post(&master, api::RETIRE, &json!({}));
        (answer.status == 409 && answer.text().contains("127.0.0.2")).then_some(())
    });
    let force = json!({ "force": true });
    until_answer("retiring", leader, (api::RETIRE, Some(&force)), |_| true);
    cluster.hosts[0].stop();
    until_expired(&first);
    until_expired(&second);
    cluster.launch(agent, &["start"]);
    cluster.launch(0, &["start"]);
    until_answer("both are back", leader, ("/slaves", None), |state| {
        active_agents(state) == 2
    });
    let is_done = |status: &Value| is_at(3)(status) && status["behind"] == json!([]);
    until_answer("no host is behind", leader, (api::STATUS, None), is_done);
    // Retry, because the master may have stopped before it stored the retirement of the previous
    // CA.
    until("both trust the same CA", || {
        (stored(&second).authorities == stored(&first).authorities).then_some(())
    });
}

/// Starts to secure an insecure cluster of three masters. Returns the operator's token.
fn enable(cluster: &Cluster) -> String {
    let answer = Identity::default().post(cluster.leading(), api::ENABLE, &json!({}));
    let token = answer.expect(200).json()["token"].take();
    until("each master has an identity and the key", || {
        let mut all = cluster
            .masters
            .iter()
            .map(|one| one.work_dir.join("security"));
        let is_done =
            |one: &Directory| one.identity().unwrap().is_some() && one.cluster_key_count() > 0;
        all.all(|path| is_done(&Directory::new(path))).then_some(())
    });
    token.as_str().unwrap().to_owned()
}

fn addresses(cluster: &Cluster) -> Vec<String> {
    let all = cluster.masters.iter();
    all.map(|master| master.api.0.clone()).collect()
}

#[test]
fn a_running_cluster_becomes_secure_and_its_task_keeps_its_process() {
    let cluster = Cluster::start(3, 1);
    let mut service = cluster.service(&[]);
    let marker = cluster.path("the-task").display().to_string();
    let app = json!({ "id": "/a", "cmd": format!("sleep 600; : {marker}"), "cpus": 0.1 });
    service.api.post("/v2/apps", &app).expect(201);
    let is_running = |it: &Value| it["tasks"][0]["state"] == "TASK_RUNNING";
    let before = service.api.until("/v2/tasks", "the task runs", is_running);
    let processes = processes_with(&marker);
    assert!(!processes.is_empty());

    let token = enable(&cluster);
    let all = addresses(&cluster);
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    let trusted = stored(&cluster.masters[0].work_dir.join("security")).authorities;
    let operator = || Identity::tls(&trusted, None).unwrap().bearer(&token);
    let post =
        |path, body: Value| until_answer(path, (&operator, &all), (path, Some(&body)), |_| true);
    let early = Identity::default().post(cluster.leading(), api::ENFORCE, &json!({}));
    refused(early.clone(), 409, &format!("agent at {}", cluster.agent()));
    refused(early, 409, "scheduler at");

    let for_agent = post(api::TOKENS, json!({ "purpose": "agent" }))["token"].take();
    let directory = cluster.agents[0].work_dir.join("security");
    join(
        &directory,
        all[0],
        for_agent.as_str().unwrap(),
        &["127.0.0.1"],
    )
    .unwrap();
    let permissions = json!({
        "may": ["run"], "schedulers": ["service/marathon"], "roles": ["%"], "users": ["%", "root"]
    });
    post(
        api::PRINCIPALS,
        json!([{ "name": "apps", "rights": permissions }]),
    );
    let own = post(
        api::TOKENS,
        json!({ "purpose": "principal", "principal": "apps" }),
    );
    fs::write(cluster.path("token"), own["token"].as_str().unwrap()).unwrap();
    service.kill();
    service
        .command
        .arg("--token_file")
        .arg(cluster.path("token"));
    service.start();
    post(api::ENFORCE, json!({}));

    for address in all.iter().copied().chain([cluster.agent(), &service.api.0]) {
        until("unauthenticated callers are refused", || {
            (Identity::default().get(address, "/state").status == 401).then_some(())
        });
    }
    until_answer("the agent", (&operator, &all), ("/slaves", None), |state| {
        active_agents(state) == 1
    });
    let instance = (&operator, &[service.api.0.as_str()][..]);
    let after = until_answer("the task runs", instance, ("/v2/tasks", None), is_running);
    assert_eq!(after["tasks"][0]["id"], before["tasks"][0]["id"]);
    assert_eq!(processes_with(&marker), processes);
    let other = cluster.path("token").display().to_string();
    let mut cron = tepui();
    cron.args(["cron", &cluster.master_flag(), "--token_file", &other]);
    cron.arg("--http_port=0");
    let mut cron = Node::new(cron, &free_address(), &cluster.path("cron"));
    cron.start();
    assert_eq!(cron.wait(), 1);
    let why = cron.log_text();
    assert!(why.contains("apps may not lead_schedulers"), "{why}");
}

#[test]
fn masters_with_expired_certificates_elect_a_leader_with_one_that_has_missed_a_rotation() {
    let mut cluster = Cluster::with_masters(3, &["--certificate_lifetime=6secs"]);
    let token = enable(&cluster);
    let all = addresses(&cluster);
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    let directories = [0, 1, 2].map(|index| cluster.masters[index].work_dir.join("security"));
    // Trust only the first CA. That is enough, because the CAs that replace it can be verified
    // through it.
    let trusted = stored(&directories[0]).authorities;
    let operator = || Identity::tls(&trusted, None).unwrap().bearer(&token);
    let leader = (&operator, &all[..]);
    let post = |path, body: Value| until_answer(path, leader, (path, Some(&body)), |_| true);
    post(api::ENFORCE, json!({}));
    until("all are secure", || {
        let is_secure = |directory: &Path| json!(stored(directory).mode) == "secure";
        directories.iter().all(|one| is_secure(one)).then_some(())
    });
    cluster.masters[2].kill();
    post(api::ROTATE, json!({}));
    let is_left = |status: &Value| status["behind"].as_array().unwrap().len() == 1;
    until_answer("two have renewed", leader, (api::STATUS, None), is_left);
    post(api::RETIRE, json!({ "force": true }));
    until("the previous CA is refused", || {
        let trusted = certificates::from_pem(&stored(&directories[1]).authorities).unwrap();
        (trusted.len() == 1).then_some(())
    });
    cluster.masters.iter_mut().take(2).for_each(Node::kill);
    directories
        .iter()
        .for_each(|directory| until_expired(directory));
    cluster.masters.iter_mut().skip(1).for_each(Node::start);
    let is_done = |status: &Value| status["behind"] == json!([]);
    until_answer("the last has renewed", leader, (api::STATUS, None), is_done);
    until("it has the new cluster key", || {
        (Directory::new(&directories[2]).cluster_key_count() == 2).then_some(())
    });
}

#[test]
fn an_agent_with_a_mistyped_directory_or_token_does_not_start() {
    let cluster = Cluster::new(1, None);
    let missing = format!("--security_dir={}", cluster.path("missing").display());
    for (flag, cause) in [
        (missing.as_str(), "has no identity"),
        ("--join_token=tepui_agent_hunter2", "the token is invalid"),
    ] {
        let mut agent = cluster.agent_node(&free_address(), 0, &[flag]);
        agent.start();
        assert_eq!(agent.wait(), 2);
        let log = agent.log_text();
        assert!(log.contains(cause) && !log.contains("hunter2"), "{log}");
    }
}
