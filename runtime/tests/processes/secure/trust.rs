//! Tests what is revoked together with a password, a host or a CA, and what survives the loss of a
//! host.

use crate::support::cluster::Cluster;
use crate::support::needs::available;
use crate::support::secure::{SecureCluster, basic};
use crate::support::{WAIT_TIMEOUT, until};
use serde_json::{Value, json};
use std::fs;
use std::io::Read;
use std::process::Command;
use std::time::Duration;
use tepui_core::ids::MasterId;
use tepui_http::secure::{Context, Expect, Name, Protocol, Setup};
use tepui_process::net::connection::write;
use tepui_process::net::framing::opening;
use tepui_process::net::{Hello, Kind};
use tepui_security::api;
use tepui_security::certificates::{self, Authority, Key, Subject};
use tepui_security::directory::{self, Directory};
use tepui_security::secrets::{self, Set};
use tepui_testkit::http::Connection;
use tepui_testkit::identity::Identity;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

/// Starts a rotation to a CA whose key the test holds. Returns the CA, and its certificate in PEM.
fn rotate(cluster: &SecureCluster) -> (Authority, String) {
    let new = Authority::new(certificates::now()).unwrap();
    let pem = certificates::to_pem(&[new.certificate()]);
    let own = json!({ "certificate": pem, "key": new.key().to_pem() });
    cluster.post(api::ROTATE, &json!({ "own": own }));
    (new, pem)
}

fn until_trusted_alone(cluster: &SecureCluster, pem: &str) {
    until("only the new CA is trusted", || {
        (cluster.authority() == pem).then_some(())
    });
}

/// Sets a secret whose value is its own `name`. Returns its version, which is the number of changes
/// to secrets so far.
fn set_secret(cluster: &SecureCluster, name: &str) -> u64 {
    let (name, value) = (name.to_owned(), secrets::Value(name.into()));
    let listed = cluster.post(secrets::SET, &json!(Set { name, value }));
    listed["secrets"][0]["version"].as_u64().unwrap()
}

/// Joins a host as an agent, but starts no process on it.
fn join(cluster: &SecureCluster, token: &str, name: &str) -> (Directory, api::HostIdentity) {
    let own = cluster.path(name);
    let joined = super::authority::join(&own, cluster.master(), token, &[name]);
    (Directory::new(own), joined.unwrap())
}

#[test]
fn open_connections_lose_identities_from_a_retired_ca() {
    let cluster = SecureCluster::start(&[]);
    let (stolen, pem) = rotate(&cluster);
    until_trusted_alone(&cluster, &pem);
    // Forge a certificate with the stolen CA key. Revoking hosts does not affect it, because its
    // host has never joined.
    let key = Key::generate().unwrap();
    let subject = Subject {
        public_key: &key.public(),
        name: &Name::Master { host: 7, id: 9 },
        hosts: &[],
    };
    let chain = vec![
        stolen
            .issue(&subject, certificates::now(), Duration::from_secs(3_600))
            .unwrap(),
    ];
    let own = (certificates::to_pem(&chain), key.to_pem());
    let client = Identity::tls(&pem, Some((&own.0, &own.1))).unwrap();
    let setup = Setup {
        authorities: vec![stolen.certificate().to_vec()],
        own: Some((chain, key.to_der())),
        ..Setup::default()
    };
    let context = Context::new(setup).unwrap();
    let runtime = Runtime::new().unwrap();
    let _link = runtime.block_on(async {
        let dial = || TcpStream::connect(cluster.master());
        let wire = context.open(dial, &Expect::Master, Protocol::Native, true);
        let mut wire = wire.await.unwrap();
        let hello = Hello::from(Kind::Master(MasterId(9)));
        write(&mut wire, &opening(hello)).await.unwrap();
        wire
    });
    let flags = |open: &mut Connection| open.ask("GET", "/flags", &[], b"").unwrap();
    let mut all = [cluster.master(), cluster.agent()].map(|address| {
        until("the server trusts the CA", || {
            let mut open = Connection::open_as(&client, address, WAIT_TIMEOUT).ok()?;
            (flags(&mut open).status == 200).then_some(open)
        })
    });

    rotate(&cluster);
    for open in &mut all {
        until("the connection has lost its name", || {
            flags(open).text().contains("was retired").then_some(())
        });
    }
    let cut = until("the link is cut", || {
        let lines = cluster.operator().get(cluster.master(), "/security/audit");
        let lines: Vec<Value> = serde_json::from_slice(&lines.body).ok()?;
        let is_cut = |line: &Value| line["refusal"] == "Its CA was retired.";
        Some(lines.into_iter().filter(is_cut).collect::<Vec<_>>()).filter(|cut| !cut.is_empty())
    });
    // The host's own agent and schedulers stay connected.
    assert!(
        cut.iter()
            .all(|line| line["request"] == "connection as master 9"),
        "{cut:?}"
    );
}

#[test]
fn a_host_that_cannot_write_keeps_its_renewal_and_saves_it_later() {
    let mut cluster = SecureCluster::start(&[]);
    let agent = cluster.join("agent", &[]);
    // Block the agent from saving its files, by creating a directory at the temporary name that it
    // writes each file to first.
    let obstacle = cluster.hosts[agent].path("security/new");
    fs::create_dir(&obstacle).unwrap();
    let (_, pem) = rotate(&cluster);
    let client = Identity::tls(&pem, None).unwrap();
    until("the agent has renewed", || {
        (client.get(&cluster.hosts[agent].agent, "/health").status == 200).then_some(())
    });
    cluster.hosts[0].stop();
    fs::remove_dir(obstacle).unwrap();
    until("the agent has saved it", || {
        let saved = fs::read_to_string(cluster.hosts[agent].path("security/authority.crt"));
        saved.unwrap().contains(&pem).then_some(())
    });
}

#[test]
fn no_ticket_is_for_a_password_a_revoked_host_or_an_instance_without_its_token() {
    let cluster = SecureCluster::start(&[]);
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let host = join(&cluster, &token, "stolen").1.name().unwrap();
    let ask = |client: &Identity, server: &Name| {
        client.post(
            cluster.master(),
            api::TICKET,
            &json!({ "server": server.uri() }),
        )
    };
    let ana = json!([{ "name": "ana", "rights": {}, "password": "sesame" }]);
    cluster.post(api::PRINCIPALS, &ana);
    ask(
        &cluster.anonymous().authorized(&basic("ana", "sesame")),
        &host,
    )
    .expect(400);

    let own = cluster.new_token(&json!({ "purpose": "principal", "principal": "ana" }));
    let instance = Name::Instance {
        token: own.parse::<tepui_security::token::Token>().unwrap().id.0,
        scheduler: String::from("service/shop"),
    };
    for (server, path, id) in [
        (host, api::REVOKE, "stolen"),
        (instance, api::DELETE_TOKEN, &own),
    ] {
        ask(&cluster.operator(), &server).expect(200);
        cluster.post(path, &json!({ "id": id }));
        ask(&cluster.operator(), &server).expect(409);
    }
}

#[test]
fn a_request_that_began_before_the_cluster_was_secure_makes_no_token_and_no_secret() {
    let cluster = Cluster::start(1, 0);
    let post = |path| Identity::default().post(cluster.leading(), path, &json!({}));
    post(api::ENABLE).expect(200);
    // Use one body for both routes, since each ignores the other's fields.
    let body = br#"{"purpose": "master", "name": "db", "value": "YQ=="}"#;
    let headers = [
        ("Content-Type", "application/json"),
        ("Expect", "100-continue"),
    ];
    let begun = [api::TOKENS, secrets::SET].map(|path| {
        let mut slow = Connection::open(cluster.master(), WAIT_TIMEOUT).unwrap();
        let head = slow.head("POST", path, &headers, Some(body.len()));
        slow.write_all(head.as_bytes()).unwrap();
        // Wait for `100 Continue`, which the master sends once the request has passed the access
        // check.
        let mut asked = [0; 25];
        slow.reader.read_exact(&mut asked).unwrap();
        assert_eq!(&asked, b"HTTP/1.1 100 Continue\r\n\r\n");
        slow
    });
    until("the cluster is secure", || {
        (post(api::ENFORCE).status == 200).then_some(())
    });
    for mut slow in begun {
        slow.write_all(body).unwrap();
        slow.response().unwrap().expect(401);
    }
}

#[test]
fn a_saved_registry_and_the_cluster_key_are_enough_for_a_rescue() {
    let mut cluster = SecureCluster::start(&[]);
    let agent = cluster.join("agent", &[]);
    let version = set_secret(&cluster, "db");
    let saved = cluster.path("saved");
    cluster.says(&["masters", "save", saved.to_str().unwrap()]);
    cluster.hosts[0].stop();
    let [work_dir, security] = ["master", "security"].map(|name| cluster.hosts[0].path(name));
    fs::remove_dir_all(&work_dir).unwrap();
    for file in ["host.key", "identity.json"] {
        fs::remove_file(security.join(file)).unwrap();
    }
    let member = format!("1={}", cluster.master());
    let from = saved.to_str().unwrap();
    let to = work_dir.to_str().unwrap();
    let told = cluster.says(&[
        "masters",
        "rescue",
        "--from",
        from,
        "--work_dir",
        to,
        "--master",
        &member,
    ]);
    assert!(told.contains("--security_dir"), "{told}");

    let (ip, port) = cluster.master().rsplit_once(':').unwrap();
    let mut command = cluster.command();
    command.args([
        "master",
        "--id=1",
        "--ip",
        ip,
        "--port",
        port,
        "--masters",
        &member,
    ]);
    command
        .args(["--work_dir", to, "--security_dir"])
        .arg(&security);
    cluster.hosts[0].node.command = command;
    cluster.hosts[0].node.start();
    // The token, the secret and the other host must be unchanged.
    assert_eq!(set_secret(&cluster, "db"), version);
    let hosts = cluster.operator().get(cluster.master(), api::HOSTS).json();
    let is_revoked = |host: &&Value| !host["revoked"].is_null();
    let revoked: Vec<_> = hosts
        .as_array()
        .unwrap()
        .iter()
        .filter(is_revoked)
        .collect();
    assert!(
        matches!(revoked[..], [lost] if lost["master"] == 1),
        "{hosts}"
    );
    until("the agent is back", || {
        let state = cluster.operator().get(cluster.master(), "/slaves").json();
        let port = cluster.hosts[agent].agent.rsplit_once(':').unwrap().1;
        let is_back =
            |one: &Value| one["active"] == true && one["port"] == port.parse::<u16>().unwrap();
        state["slaves"]
            .as_array()?
            .iter()
            .any(is_back)
            .then_some(())
    });
}

#[test]
fn the_renewals_of_a_rotation_share_changes() {
    const HOSTS: u64 = 24;
    let cluster = SecureCluster::start(&[]);
    let token = cluster.new_token(&json!({ "purpose": "agent" }));
    let hosts: Vec<_> = (0..HOSTS)
        .map(|index| join(&cluster, &token, &format!("agent-{index}")))
        .collect();
    let (before, (_, pem)) = (set_secret(&cluster, "before"), rotate(&cluster));
    let master = cluster.master();
    std::thread::scope(|scope| {
        for (own, joined) in &hosts {
            let key = own.key().unwrap();
            let client = Identity::tls(&joined.authorities, Some((&joined.chain, &key.to_pem())));
            let request = json!({ "public_key": directory::public_key(&key) });
            scope.spawn(move || {
                client
                    .unwrap()
                    .post(master, api::RENEW, &request)
                    .expect(200)
            });
        }
    });
    until_trusted_alone(&cluster, &pem);
    assert!(set_secret(&cluster, "after") - before < HOSTS);
}

#[test]
fn a_ca_with_the_subject_of_a_previous_one_is_refused() {
    if !available(&["openssl"]) {
        return;
    }
    let cluster = SecureCluster::start(&[]);
    for status in [200, 409] {
        let words = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=Same \
                     -addext keyUsage=keyCertSign -keyout key -out certificate";
        let mut openssl = Command::new("openssl");
        let made = openssl
            .args(words.split(' '))
            .current_dir(cluster.directory());
        assert!(made.output().unwrap().status.success());
        let read = |name| fs::read_to_string(cluster.path(name)).unwrap();
        let own = json!({ "own": { "certificate": read("certificate"), "key": read("key") } });
        let answer = cluster.operator().post(cluster.master(), api::ROTATE, &own);
        assert_eq!(
            answer.expect(status).text().contains("subject"),
            status == 409
        );
    }
}
