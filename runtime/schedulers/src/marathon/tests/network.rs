//! Tests the settings of the cluster network, and the polls of hosts.

use super::rights::both;
use super::{Api, Config, Entries, Now, Replicated, Rng, Time, Wall};
use crate::instance::{Credentials, Instance, alone_with_version};
use crate::marathon::Settings;
use axum::{Extension, Router};
use futures_util::future::join_all;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Instant;
use tepui_apps::Services;
use tepui_core::access::{HostId, TokenId, Verb};
use tepui_core::ids::AgentId;
use tepui_core::wire;
use tepui_network::{HostReport, POLL_WAIT, Poll, Update, View};
use tepui_process::access::{Caller, How, Identity};

const POLL: &str = "POST /v2/network/poll";

/// A scheduler with the default name, for callers of any identity.
pub(super) struct Scheduler {
    instance: Instance<Services>,
    router: Router,
}

impl Scheduler {
    pub(super) fn start(settings: Settings) -> Scheduler {
        Scheduler::on(Api::instance(), settings)
    }

    fn on(instance: Instance<Services>, settings: Settings) -> Scheduler {
        let settings = Settings {
            framework_name: "marathon".into(),
            ..settings
        };
        let router = crate::marathon::start(instance.clone(), settings);
        Scheduler { instance, router }
    }

    async fn with_network() -> Scheduler {
        let scheduler = Scheduler::start(Settings::default());
        let api = scheduler.api(Identity::open());
        api.expect(200, "PUT /v2/network", json!({})).await;
        scheduler
    }

    pub(super) fn api(&self, identity: Identity) -> Api {
        Api(self.router.clone().layer(Extension(Caller::of(identity))))
    }
}

/// A host that follows the network as an agent does.
struct Host {
    poll: Poll,
    view: View,
}

impl Host {
    fn new(number: u8) -> Host {
        let report = HostReport {
            agent_id: AgentId::new(&format!("agent-{number}")).unwrap(),
            hostname: format!("host-{number}"),
            address: format!("192.0.2.{number}"),
            public_key: String::new(),
            subnet: None,
            problem: None,
            unresponsive: BTreeSet::new(),
            drop_large_packets: BTreeSet::new(),
            balancer_problem: None,
        };
        let applied = None;
        Host {
            poll: Poll { applied, report },
            view: View::default(),
        }
    }

    fn body(&self) -> String {
        serde_json::to_string(&self.poll).unwrap()
    }

    async fn follow(&mut self, api: &Api) -> Update {
        let update = api.expect(200, POLL, self.body()).await;
        let update: Update = serde_json::from_value(update).unwrap();
        update.apply_to(&mut self.view);
        self.poll.applied = Some(update.version);
        self.poll.report.subnet = update.subnet;
        update
    }
}

fn on_network(id: &str) -> Value {
    json!({ "id": id, "cmd": "sleep 9", "user": "www", "networks": [{ "mode": "container" }] })
}

#[tokio::test]
async fn settings_keep_their_values_and_bad_ones_are_explained() {
    let settings = Settings {
        master: "10.80.0.1:5050".into(),
        ..Settings::default()
    };
    let api = Scheduler::start(settings).api(Identity::open());
    assert_eq!(api.get("/v2/network").await["enabled"], false);
    api.expect(400, "PUT /v2/network?dryRun=true", json!({}))
        .await;
    for (body, why) in [
        (json!({ "tunnel": "gre" }), "wireguard, vxlan"),
        (json!({ "subnet": "10.60.0.1/14" }), "use 10.60.0.0/14"),
        (json!({ "subnet": "10.0.0.0/8" }), "from /12"),
        (json!({ "subnet": "10.80.0.0/16" }), "contains 10.80.0.1"),
        (json!({ "port": 70_000 }), "65535"),
        (json!({ "mtu": 1 }), "from 576"),
        (json!([]), "Invalid JSON"),
    ] {
        let answer = api.expect(422, "PUT /v2/network", body).await;
        assert!(answer.to_string().contains(why), "{answer}");
    }
    assert_eq!(api.get("/v2/network").await["enabled"], false);

    api.expect(200, "PUT /v2/network", json!({ "tunnel": "vxlan" }))
        .await;
    let network = api
        .expect(200, "PUT /v2/network", json!({ "mtu": 1280 }))
        .await;
    let expected = json!({
        "enabled": true, "tunnel": "vxlan", "subnet": "10.60.0.0/14", "port": 4793, "mtu": 1280,
        "nameServer": "10.63.0.1", "hosts": [], "apps": [], "problems": [],
    });
    assert_eq!(network, expected);
    let disabled = api.expect(200, "DELETE /v2/network", "").await;
    assert_eq!(disabled["enabled"], false);
}

#[tokio::test]
async fn only_the_default_scheduler_has_a_network_and_balancers() {
    let api = Api::start();
    let host = json!({ "name": "a", "agentId": "a" });
    for line in ["PUT /v2/network", "PUT /v2/balancers/hosts"] {
        let answer = api.expect(422, line, &host).await.to_string();
        assert!(answer.contains("default name 'marathon'"), "{answer}");
    }
}

#[tokio::test]
async fn a_change_wakes_all_polls_and_late_hosts_get_the_same_view() {
    let scheduler = Scheduler::with_network().await;
    let api = scheduler.api(Identity::open());
    // There are more hosts than places for polls in the scheduler's queue.
    let mut hosts: Vec<Host> = (1..=100).map(Host::new).collect();
    for host in &mut hosts {
        let update = host.follow(&api).await;
        assert!(update.is_snapshot);
        assert!(host.view.hosts().contains_key(&update.subnet.unwrap()));
    }
    // The last host is up to date.
    for host in &mut hosts[..99] {
        assert!(!host.follow(&api).await.is_snapshot);
    }

    let began = Instant::now();
    let polls = join_all(hosts.iter_mut().map(|host| host.follow(&api)));
    let change = async {
        // These requests queue behind the polls, which are waiting by the time of the change.
        for _ in 0..10 {
            api.get("/v2/apps").await;
        }
        api.expect(201, "POST /v2/apps", on_network("/shop/db"))
            .await;
    };
    tokio::join!(polls, change);
    assert!(began.elapsed() < POLL_WAIT);

    let mut restarted = Host::new(1);
    restarted.follow(&api).await;
    let read = scheduler.instance.read(|all, _| all.network().clone());
    let view = read.await.unwrap();
    assert!(view.apps().contains_key("/shop/db"));
    for host in hosts.iter().chain([&restarted]) {
        assert_eq!(host.view, view);
    }
}

#[tokio::test]
async fn a_poll_ends_early_for_a_wrong_subnet_and_with_the_leadership() {
    let scheduler = Scheduler::with_network().await;
    let api = scheduler.api(Identity::open());
    let mut host = Host::new(1);
    let subnet = host.follow(&api).await.subnet;

    let began = Instant::now();
    host.poll.report.subnet = None;
    let update = host.follow(&api).await;
    assert_eq!((update.subnet, update.changes.len()), (subnet, 0));

    let abdication = async {
        for _ in 0..10 {
            api.get("/v2/apps").await;
        }
        scheduler.instance.abdicate().await.unwrap();
    };
    tokio::join!(api.expect(503, POLL, host.body()), abdication);
    assert!(began.elapsed() < POLL_WAIT);
}

#[tokio::test]
async fn only_a_host_polls_and_its_certificate_identifies_it() {
    let scheduler = Scheduler::with_network().await;
    let agent = Identity::host(HostId(7), false);
    let master = Identity::host(HostId(7), true);
    let with_token = Identity {
        how: How::Token,
        ..master.clone()
    };
    let instance = Identity {
        token: Some(TokenId(1)),
        ..master.clone()
    };
    for other in [with_token, instance, Identity::anonymous()] {
        let api = scheduler.api(other);
        api.expect(403, POLL, Host::new(1).body()).await;
    }

    let api = scheduler.api(agent);
    let first = Host::new(1).follow(&api).await.subnet;
    assert_eq!(Host::new(2).follow(&api).await.subnet, first);
    let other = scheduler.api(Identity::host(HostId(8), true));
    assert_ne!(Host::new(2).follow(&other).await.subnet, first);

    api.expect(400, POLL, "{}").await;
    api.expect(413, POLL, " ".repeat(1 << 20)).await;
    let mut invalid = Host::new(1);
    invalid.poll.report.address = "a; b".into();
    api.expect(422, POLL, invalid.body()).await;
}

#[tokio::test]
async fn a_password_protects_everything_but_the_poll() {
    let scheduler = Scheduler::with_network().await;
    let credentials: Credentials = "user:password".parse().unwrap();
    let open = scheduler.api(Identity::open()).0;
    let api = Api(credentials.require(open, crate::marathon::refuse));
    assert!(Host::new(1).follow(&api).await.subnet.is_some());
    api.expect(401, "GET /v2/network", "").await;
}

#[tokio::test]
async fn a_host_is_forgotten_by_name_address_or_subnet() {
    let api = Scheduler::with_network().await.api(Identity::open());
    for number in 1..=4 {
        let mut host = Host::new(number);
        if number > 2 {
            host.poll.report.hostname = "twin".into();
        }
        host.follow(&api).await;
    }
    let line = |host: &str| format!("DELETE /v2/network/hosts/{host}");
    api.expect(404, &line("other"), "").await;
    api.expect(409, &line("twin"), "").await;
    let hosts = ["host-1", "192.0.2.2", "10.60.2.0/24", "10.60.3.0%2F24"];
    for (index, host) in hosts.into_iter().enumerate() {
        let network = api.expect(200, &line(host), "").await;
        assert_eq!(network["hosts"].as_array().unwrap().len(), 3 - index);
    }
}

#[tokio::test]
async fn a_team_sees_only_its_own_apps_on_the_network() {
    let (admin, team) = both(Verb::Run);
    team.expect(403, "PUT /v2/network", json!({})).await;
    admin.expect(200, "PUT /v2/network", json!({})).await;
    let mut shop = on_network("/shop/db");
    shop["allowFrom"] = json!(["/news"]);
    team.expect(201, "POST /v2/apps", shop).await;
    admin
        .expect(201, "POST /v2/apps", on_network("/bank/db"))
        .await;
    let mut host = Host::new(1);
    host.poll.report.problem = Some("nft is missing".into());
    host.follow(&admin).await;

    let network = team.get("/v2/network").await;
    assert!(!network.to_string().contains("bank"), "{network}");
    assert_eq!(network["apps"][0]["name"], "db.shop");
    assert_eq!(network["apps"][0]["allowFrom"], json!(["/news"]));
    assert_eq!(network["hosts"][0]["problem"], "nft is missing");
    assert!(network["problems"].to_string().contains("host-1 cannot"));
    assert_eq!(admin.get("/v2/network").await["apps"][0]["id"], "/bank/db");
    let app = team.get("/v2/apps/shop/db?embed=tepui").await;
    let why = app["app"]["tepui"]["why"].as_str().unwrap();
    assert!(why.ends_with("nft is missing"), "{why}");
    for line in ["DELETE /v2/network", "DELETE /v2/network/hosts/host-1"] {
        team.expect(403, line, "").await;
    }
}

#[tokio::test]
async fn segments_are_refused_while_a_node_would_ignore_them() {
    for (oldest, status) in [(wire::OF_0_4, 422), (wire::VERSION, 201)] {
        let now = Now {
            mono: Time::ZERO,
            wall: Wall(0),
        };
        let rng = Rng::from_seed(1, "api");
        let services = Services::restore(&Config::default(), now, 1, rng, &Entries::new());
        let instance = alone_with_version("leader:8080", services.unwrap(), Some(oldest));
        let api = Scheduler::on(instance, Settings::default()).api(Identity::open());
        api.expect(200, "PUT /v2/network", json!({})).await;
        api.expect(201, "POST /v2/apps", on_network("/shop/web"))
            .await;
        let mut db = on_network("/shop/db");
        db["segments"] = json!(["back"]);
        let answer = api.expect(status, "POST /v2/apps", db).await;
        assert_eq!(answer.to_string().contains("Upgrade all"), status == 422);
    }
}
