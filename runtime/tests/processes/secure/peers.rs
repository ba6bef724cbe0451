//! Who may connect to the master of a secure cluster, and what such a peer may then request.

use crate::support::cluster::Cluster;
use crate::support::framework::{Framework, default_executor, little, task};
use crate::support::secure::{SecureCluster, basic};
use crate::support::{WAIT_TIMEOUT, until};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use std::sync::Arc;
use tepui_core::ids::{AgentId, MasterId};
use tepui_core::message::agent::{self, AgentRun, Reregistration, ToAgent};
use tepui_core::message::scheduler::{self, Call, CallId, ToScheduler};
use tepui_core::message::{Reject, replicated};
use tepui_core::model::AgentInfo;
use tepui_core::resources::{Attributes, Resources};
use tepui_http::secure::{Context, Expect, Protocol, Setup};
use tepui_process::net::connection::write;
use tepui_process::net::framing::{encode_frame, opening};
use tepui_process::net::{FrameReader, FrameRoom, Hello, Kind, Wire};
use tepui_security::certificates::{Key, from_pem};
use tepui_testkit::identity::Identity;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

/// A connection to the cluster's master that uses Tepui's native protocol.
struct Native {
    reader: FrameReader<Wire>,
    runtime: Runtime,
}

impl Native {
    /// Connects with the certificate of `host`, if any, and sends the hello and one message.
    fn open(
        cluster: &SecureCluster,
        host: Option<usize>,
        hello: Hello,
        message: &impl Serialize,
    ) -> Native {
        let own = host
            .map(|host| cluster.hosts[host].certificate())
            .map(|(chain, key)| {
                (
                    from_pem(&chain).unwrap(),
                    Key::from_pem(&key).unwrap().to_der(),
                )
            });
        let authorities = from_pem(&cluster.authority()).unwrap();
        let context = Context::new(Setup {
            authorities,
            own,
            ..Setup::default()
        })
        .unwrap();
        let mut bytes = opening(hello);
        encode_frame(message, &mut bytes).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let reader = runtime.block_on(async {
            let dial = || TcpStream::connect(cluster.master());
            let wire = context.open(dial, &Expect::Master, Protocol::Native, true);
            let mut wire = wire.await.unwrap();
            write(&mut wire, &bytes).await.unwrap();
            FrameReader::new(wire, FrameRoom::new(1 << 20))
        });
        Native { reader, runtime }
    }

    /// The next message, or why the connection has ended.
    fn next<T: DeserializeOwned>(&mut self) -> Result<T, String> {
        let reading = async { tokio::time::timeout(WAIT_TIMEOUT, self.reader.next()).await };
        match self.runtime.block_on(reading).expect("the master answers") {
            Ok(message) => message.ok_or_else(|| String::from("closed")),
            Err(error) => Err(error.to_string()),
        }
    }
}

fn agent_info(id: Option<AgentId>, host: Option<u64>) -> Arc<AgentInfo> {
    Arc::new(AgentInfo {
        id,
        hostname: "stolen".into(),
        ip: String::new(),
        port: 1,
        resources: Resources::EMPTY,
        attributes: Attributes::default(),
        domain: None,
        host,
    })
}

fn reregistration(info: Arc<AgentInfo>) -> agent::ToMaster {
    let report = Reregistration {
        info,
        run: AgentRun(u64::MAX),
        nonce: None,
        cluster: 0,
        tasks: Vec::new(),
        executors: Vec::new(),
        frameworks: Vec::new(),
        kept: Resources::EMPTY,
        operations: Vec::new(),
        work_dir: None,
        version: tepui_core::wire::VERSION,
        is_tearing_down: false,
    };
    agent::ToMaster::Reregister(Arc::new(report))
}

fn join(name: &str) -> scheduler::ToMaster {
    let join = replicated::ToMaster::Join {
        name: name.into(),
        instance: 7,
        address: "127.0.0.1:1".into(),
        term: None,
        version: 0,
        directives: None,
    };
    scheduler::ToMaster {
        id: CallId(1),
        framework_id: None,
        call: Call::Replicated(Box::new(join)),
    }
}

fn with_token(token: &str) -> Hello {
    Hello {
        credential: format!("Bearer {token}"),
        ..Kind::Scheduler.into()
    }
}

fn until_audited(cluster: &SecureCluster, text: &str) {
    until(text, || {
        let lines = cluster.operator().get(cluster.master(), "/security/audit");
        lines.text().contains(text).then_some(())
    });
}

fn state(cluster: &SecureCluster) -> Value {
    cluster
        .operator()
        .get(cluster.master(), "/state")
        .expect(200)
        .json()
}

#[test]
fn a_stolen_host_can_be_only_its_own_agent_until_it_is_revoked() {
    let mut cluster = SecureCluster::start(&[]);
    let honest = AgentId::new(state(&cluster)["slaves"][0]["id"].as_str().unwrap()).ok();
    let stolen = Some(cluster.join("agent", &[]));
    let hosts = cluster
        .operator()
        .get(cluster.master(), "/security/hosts")
        .json();
    let id_of = |index: usize| {
        let is_it = |host: &&Value| host["names"][0] == cluster.hosts[index].ip;
        hosts.as_array().unwrap().iter().find(is_it).unwrap()["id"]
            .as_str()
            .unwrap()
    };
    let register = agent::ToMaster::Register {
        info: agent_info(None, None),
        run: AgentRun(1),
        nonce: 1,
        kept: Resources::EMPTY,
        work_dir: None,
        version: tepui_core::wire::VERSION,
    };
    for (host, hello, why) in [
        (
            stolen,
            Kind::Master(MasterId(1)).into(),
            "the certificate of that master",
        ),
        (
            Some(0),
            Kind::Master(MasterId(2)).into(),
            "the certificate of that master",
        ),
        (
            stolen,
            Kind::Scheduler.into(),
            "an agent's certificate is not enough",
        ),
        (None, Kind::Agent.into(), "--join_token"),
        (
            None,
            Hello {
                kind: Kind::Agent,
                ..with_token(&cluster.token)
            },
            "--join_token",
        ),
        (None, Kind::Scheduler.into(), "send a token"),
    ] {
        let refusal = Native::open(&cluster, host, hello, &register)
            .next::<ToAgent>()
            .unwrap_err();
        assert!(refusal.contains(why), "{refusal}");
        until_audited(&cluster, why);
    }
    let takeover = reregistration(agent_info(honest, u64::from_str_radix(id_of(0), 16).ok()));
    let answer = Native::open(&cluster, stolen, Kind::Agent.into(), &takeover).next();
    assert!(matches!(answer, Ok(ToAgent::Refused { .. })), "{answer:?}");
    until_audited(&cluster, "belongs to another host");

    let mut own = Native::open(&cluster, stolen, Kind::Agent.into(), &register);
    assert!(matches!(own.next(), Ok(ToAgent::Registered { .. })));
    cluster.post("/security/hosts/revoke", &json!({ "id": id_of(1) }));
    until("the connection is cut", || own.next::<ToAgent>().err());
    until_audited(&cluster, "Its host was revoked");
    retries_are_refused_and_audited_once(&cluster, stolen, &register);
}

fn retries_are_refused_and_audited_once(
    cluster: &SecureCluster,
    host: Option<usize>,
    register: &agent::ToMaster,
) {
    for _ in 0..5 {
        let again = Native::open(cluster, host, Kind::Agent.into(), register).next::<ToAgent>();
        assert!(again.unwrap_err().contains("revoked"));
    }
    // Repeated refusals are logged once per interval. Allow two entries, because the attempts may
    // span two intervals.
    let audit = cluster.says(&["audit", "--json", "connection as agent"]);
    let is_attempt = |line: &&str| line.contains("revoked") && !line.contains("Its host");
    assert!(
        matches!(audit.lines().filter(is_attempt).count(), 1 | 2),
        "{audit}"
    );
}

#[test]
fn a_scheduler_needs_its_permission_and_its_token_for_as_long_as_it_runs() {
    let cluster = SecureCluster::start(&[]);
    let token = cluster.principal("ci", &json!({ "may": ["run"], "schedulers": ["own"] }));
    let mut other = Native::open(
        &cluster,
        None,
        with_token(&token),
        &join("service/marathon"),
    );
    let answer = other.next();
    assert!(
        matches!(
            answer,
            Ok(ToScheduler::Reply {
                result: Err(Reject::Forbidden(_)),
                ..
            })
        ),
        "{answer:?}"
    );
    let mut own = Native::open(&cluster, None, with_token(&token), &join("own"));
    let mut until_sent = |what: &str| {
        until(what, || {
            let message: ToScheduler = own.next().unwrap();
            format!("{message:?}").contains(what).then_some(())
        });
    };
    until_sent("Lead");
    cluster.principal("ci", &json!({ "may": ["run"] }));
    until_sent("lost the permission");

    cluster.principal("ci", &permissions());
    let events = cluster.with_short_token("ci", |ci| {
        Some(refusal(ci, &cluster, &info(&json!({})))).filter(|all| all.contains("SUBSCRIBED"))
    });
    assert!(events.contains("has expired"), "{events}");
}

/// Makes a subscription that must be refused. Returns its first event, or the HTTP status if no
/// stream was opened.
fn refusal(who: &Identity, cluster: &SecureCluster, info: &Value) -> String {
    let call = json!({
        "type": "SUBSCRIBE",
        "framework_id": info.get("id"),
        "subscribe": { "framework_info": info },
    });
    let answer = who.post(cluster.master(), "/api/v1/scheduler", &call);
    format!("{} {}", answer.status, answer.text())
}

fn info(more: &Value) -> Value {
    let mut info = json!({ "user": "nobody", "name": "ci", "role": "ci", "failover_timeout": 600 });
    info.as_object_mut()
        .unwrap()
        .extend(more.as_object().unwrap().clone());
    info
}

fn permissions() -> Value {
    json!({ "may": ["run"], "roles": ["ci"], "users": ["nobody"], "host_paths": ["/var/cache:ro"] })
}

#[test]
fn a_framework_belongs_to_its_principal_and_ends_its_stream_with_its_token() {
    let cluster = SecureCluster::start(&[]);
    let token = cluster.principal("ci", &permissions());
    let ci = cluster.anonymous().authorized(&basic("ci", &token));
    let bo = cluster.bearer(&cluster.principal("bo", &permissions()));
    let id = Framework::subscribe_as(&ci, cluster.master(), &info(&json!({}))).id;
    let built_in = state(&cluster)["frameworks"][0]["id"].clone();
    cluster.hosts[0].restart_part("master");
    cluster.leader();
    for (who, more, why) in [
        (
            &bo,
            json!({ "id": { "value": id } }),
            "does not belong to the principal 'bo'",
        ),
        (
            &bo,
            json!({ "id": { "value": built_in } }),
            "only the elected instance",
        ),
        (
            &bo,
            json!({ "principal": "service/marathon" }),
            "does not match",
        ),
        (
            &bo,
            json!({ "role": "*" }),
            "Not authorized to use role '*'",
        ),
        (
            &bo,
            json!({ "name": "web.Marathon" }),
            "the name of the scheduler",
        ),
        (&cluster.anonymous(), json!({}), "401 "),
    ] {
        let refusal = refusal(who, &cluster, &info(&more));
        assert!(refusal.contains(why), "{refusal}");
    }
    let mut framework = Framework::subscribe_as(
        &ci,
        cluster.master(),
        &info(&json!({ "id": { "value": id } })),
    );
    let teardown = json!({ "type": "TEARDOWN", "framework_id": { "value": id } });
    bo.post(cluster.master(), "/api/v1/scheduler", &teardown)
        .expect(403);
    let renamed = info(&json!({ "id": { "value": id }, "name": "marathon" }));
    let renamed = json!({ "framework_info": renamed });
    assert_eq!(framework.call("UPDATE_FRAMEWORK", renamed), 403);
    // Granting more permissions does not close a subscription.
    let mut more = permissions();
    more["roles"] = json!(["ci", "more"]);
    cluster.principal("ci", &more);
    let update =
        json!({ "framework_info": info(&json!({ "id": { "value": id }, "role": "more" })) });
    until("the new role is allowed", || {
        (framework.call("UPDATE_FRAMEWORK", update.clone()) == 200).then_some(())
    });
    let token: tepui_security::token::Token = token.parse().unwrap();
    cluster.post(
        "/security/tokens/delete",
        &json!({ "id": token.id.to_string() }),
    );
    let error = framework.next("ERROR");
    assert!(error.to_string().contains("deleted"), "{error}");
}

fn docker(key: &str, value: &str) -> Value {
    let parameters = json!([{ "key": key, "value": value }]);
    json!({ "type": "DOCKER", "docker": { "image": "i", "parameters": parameters } })
}

fn volume(path: &str) -> Value {
    let volumes = json!([{ "mode": "RW", "container_path": "v", "host_path": path }]);
    json!({ "type": "MESOS", "volumes": volumes })
}

#[test]
fn a_hostile_framework_launches_only_what_its_principal_may() {
    let cluster = SecureCluster::start(&[]);
    let ci = cluster.bearer(&cluster.principal("ci", &permissions()));
    let mut framework = Framework::subscribe_as(&ci, cluster.master(), &info(&json!({})));
    let linux = |info: Value| json!({ "type": "MESOS", "linux_info": info });
    let secret = json!({ "type": "REFERENCE", "reference": { "name": "db" } });
    let variables = json!({ "variables": [{ "name": "A", "type": "SECRET", "secret": secret }] });
    let cases = [
        (
            "command",
            json!({ "value": "id", "user": "root" }),
            "user 'root'",
        ),
        (
            "command",
            json!({ "value": "id", "uris": [{ "value": "file:///etc/shadow" }] }),
            "'/etc/shadow'",
        ),
        (
            "command",
            json!({ "value": "id", "environment": variables }),
            "secret 'db'",
        ),
        (
            "container",
            json!({ "type": "DOCKER", "docker": { "image": "i", "privileged": true } }),
            "docker.privileged",
        ),
        ("container", docker("volume", "/:/host"), "path '/'"),
        ("container", docker("device", "/dev/sda"), "'device'"),
        ("container", docker("pid", "host"), "'pid'"),
        ("container", docker("user", "0"), "user '0'"),
        ("container", volume("/etc"), "'/etc'"),
        ("container", volume("/var/cache"), "write the host's path"),
        (
            "container",
            linux(json!({ "share_pid_namespace": true })),
            "share_pid_namespace",
        ),
        (
            "container",
            linux(json!({ "effective_capabilities": { "capabilities": ["SYS_ADMIN"] } })),
            "SYS_ADMIN",
        ),
    ];
    let mut tasks = vec![task("fine", "true", &little())];
    for (number, (field, value, _)) in cases.iter().enumerate() {
        tasks.push(task(&number.to_string(), "id", &little()));
        tasks[number + 1][field] = value.clone();
    }
    framework.launch(&tasks);
    for (number, (.., why)) in cases.iter().enumerate() {
        let status = framework.until(&number.to_string(), "TASK_ERROR");
        assert_eq!(status["reason"], "REASON_TASK_UNAUTHORIZED", "{status}");
        assert!(
            status["message"].as_str().unwrap().contains(why),
            "{status}"
        );
    }
    framework.until("fine", "TASK_FINISHED");
    framework.launch_group(&default_executor("group"), &tasks[..2]);
    assert_eq!(
        framework.until("fine", "TASK_ERROR")["reason"],
        "REASON_TASK_GROUP_UNAUTHORIZED"
    );
    until_audited(&cluster, "/etc/shadow");
}

#[test]
fn peers_without_a_name_are_cut_when_the_cluster_becomes_secure() {
    let cluster = Cluster::start(1, 1);
    let master = cluster.leading();
    let mut framework = Framework::subscribe(master, &info(&json!({})));
    let enabled = Identity::default().post(master, "/security/enable", &json!({}));
    let token = enabled.expect(200).json()["token"].take();
    assert_eq!(framework.call("REVIVE", json!({})), 202);
    let operator = until("the cluster is secure", || {
        let file = cluster.masters[0].work_dir.join("security/authority.crt");
        let trusting = Identity::tls(&std::fs::read_to_string(file).ok()?, None).unwrap();
        let operator = trusting.bearer(token.as_str().unwrap());
        let answer = operator.post(master, "/security/enforce", &json!({ "force": true }));
        (answer.status == 200).then_some(operator)
    });
    assert!(
        framework
            .next("ERROR")
            .to_string()
            .contains("is not authenticated")
    );
    until("the agent is cut", || {
        let agents = operator.get(master, "/slaves").json();
        (agents["slaves"][0]["active"] == false).then_some(())
    });
}
