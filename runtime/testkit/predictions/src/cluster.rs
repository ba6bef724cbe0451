//! Generates a small, nearly full cluster, and its history: the events that happen before the
//! change under test.

use crate::apps::{Drawn, Kind, ROLE, SECRET, TEAM, pick};
use crate::sharing::Batch;
use crate::site::Site;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tepui_apps::{Config, Reclaim};
use tepui_core::ids::{AgentId, FrameworkId};
use tepui_core::model::{AgentInfo, Capabilities, Domain, FrameworkInfo};
use tepui_core::resources::{
    self, Disk, DiskSource, DiskSourceKind, Resource, ResourceKind, Resources, Role, Scalar,
};
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::Entries;
use tepui_core::time::Wall;
use tepui_export::{Agent, AgentState, Apps, Export, Framework, Scheduler};
use tepui_workload::SecretVersions;

/// The simulated time, in seconds, at which the history begins. The initial apps have started by
/// then.
const HISTORY_BEGINS_S: u64 = 20;

/// A generated test cluster, with the history of changes that is applied to it before a prediction.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The agents and the settings, without any app.
    pub empty: Export,
    pub hosts: Vec<String>,
    /// Whether the cluster network is enabled.
    pub has_network: bool,
    /// Whether some apps mount named volumes, and changes may add more.
    pub has_named_volumes: bool,
    pub has_steps: bool,
    /// The randomly generated apps that exist after all steps of the cluster's history have run.
    pub apps: Vec<Drawn>,
    /// The initial app definitions, before the history changes them.
    pub first: Vec<Value>,
    /// How many tasks a competing framework wants to run in the cluster.
    pub other_tasks: u64,
    /// The CPUs of each of these tasks.
    pub other_cpus: f64,
    pub batch: Batch,
    pub site: Site,
    /// The scenario steps that make up the simulated cluster's history.
    pub steps: Vec<Value>,
    /// The app whose health checks fail from the end of the history on, if there is one.
    pub failing: Option<String>,
    /// Names for what happened in this cluster's history. The report counts the failed changes for
    /// each name.
    pub features: Vec<&'static str>,
}

fn agent(
    rng: &mut Rng,
    prefix: &str,
    number: usize,
    has_reservation: bool,
    is_remote: bool,
) -> Agent {
    let cpus = pick(rng, &[2, 3, 4, 4]);
    let disk = pick(rng, &[200, 300, 600]);
    let (first, last) = Cluster::PORTS;
    let mut text = format!("cpus:{cpus};mem:3000;disk:{disk};ports:[{first}-{last}]");
    if has_reservation {
        text += &format!(";cpus({ROLE}):0.75;mem({ROLE}):256");
    }
    let mut resources = Resources::parse(&text, &Role::any()).expect("it is valid");
    if rng.chance(1, 8) {
        let mut kind = ResourceKind::plain("disk");
        let source = DiskSource {
            kind: DiskSourceKind::Mount,
            root: Some("/mnt/a".into()),
            id: None,
        };
        kind.disk = Some(Disk {
            volume: None,
            source: Some(source),
        });
        let disk = Resource::new(kind, resources::Value::Scalar(Scalar::from_units(500)));
        resources.include(&disk).expect("it is the only one");
    }
    let info = AgentInfo {
        id: AgentId::new(&format!("S{number}")).ok(),
        hostname: format!("{prefix}{number}"),
        ip: String::new(),
        port: 5051,
        resources,
        attributes: format!("rack:r{}", number % 2)
            .parse()
            .expect("it is valid"),
        domain: is_remote.then(|| Domain {
            region: "remote".into(),
            zone: "a".into(),
        }),
        host: None,
    };
    Agent {
        info: Arc::new(info),
        kept: Resources::default(),
        state: AgentState::Connected,
        load: Resources::default(),
    }
}

/// Builds the framework that `tepui service` would register, without any apps yet.
fn scheduler(rng: &mut Rng) -> Framework {
    let role = Role::new(ROLE).expect("it is valid");
    let mut info = FrameworkInfo {
        id: None,
        user: "root".into(),
        name: "marathon".into(),
        roles: vec![role.clone()],
        failover_timeout: Duration::from_secs(604_800),
        checkpoint: true,
        capabilities: Capabilities {
            partition_aware: true,
            multi_role: true,
            gpu_resources: true,
            task_killing_state: true,
            reservation_refinement: true,
            long_running: true,
            ..Capabilities::default()
        },
        principal: None,
        hostname: String::new(),
        webui_url: None,
        wants: Default::default(),
        verbatim: Arc::default(),
    };
    let config = Config {
        role,
        framework: Some(info.clone()),
        keep_volumes: Duration::from_secs(pick(rng, &[0, 86_400, 86_400])),
        reclaim: pick(rng, &[Reclaim::Always, Reclaim::Never]),
        ..Config::default()
    };
    info.id = FrameworkId::new("marathon").ok();
    Framework {
        info: Arc::new(info),
        is_connected: true,
        tasks: Vec::new(),
        executors: Vec::new(),
        scheduler: Some(Scheduler::Apps(Arc::new(Apps::new(config, Entries::new())))),
    }
}

impl Cluster {
    /// The first and the last port of each agent.
    pub const PORTS: (u16, u16) = (31_000, 31_060);

    /// The resources of each task of the other framework.
    pub fn other_task(&self) -> String {
        format!("cpus:{};mem:64", self.other_cpus)
    }

    /// Generates a cluster. Each host name is `prefix` followed by a digit.
    pub fn draw(rng: &mut Rng, prefix: &str) -> Cluster {
        let count = 2 + rng.below(4) as usize;
        let kinds = Vec::from_iter((0..count).map(|_| pick(rng, &Kind::USUAL)));
        let mut cluster = Cluster {
            empty: Export {
                taken_at: Wall(1_800_000_000_000),
                frameworks: vec![scheduler(rng)],
                secrets: SecretVersions::new([(SECRET.into(), 1)].into()),
                ..Export::default()
            },
            hosts: Vec::new(),
            has_network: false,
            has_named_volumes: false,
            has_steps: false,
            apps: Vec::new(),
            first: vec![json!({ "id": format!("/{TEAM}"), "enforceRole": true, "apps": [] })],
            other_tasks: 0,
            other_cpus: 0.5,
            batch: Batch::None,
            site: Site::default(),
            steps: Vec::new(),
            failing: None,
            features: Vec::new(),
        };
        let settings = &mut cluster.empty.settings;
        // A case starts when its lost hosts are marked unreachable, even if they are the majority.
        settings.mass_failure_timeout = None;
        settings.region = Some("home".into());
        let hosts = 3 + rng.below(3) as usize;
        for number in 0..hosts {
            let has_reservation = kinds.contains(&Kind::ReservedOnly) && number < 2;
            let is_remote = number == 3 && rng.chance(1, 5);
            cluster
                .features
                .extend(is_remote.then_some("another region"));
            let agent = agent(rng, prefix, number, has_reservation, is_remote);
            cluster.hosts.push(agent.info.hostname.clone());
            let id = agent.info.id.clone().expect("it is valid");
            cluster.empty.agents.insert(id, agent);
        }
        for (number, kind) in kinds.into_iter().enumerate() {
            let app = Drawn::new(rng, kind, number);
            cluster.first.push(app.definition.clone());
            cluster.apps.push(app);
        }
        if rng.chance(1, 4) {
            cluster.other_tasks = 1 + rng.below(3);
        }
        for at in 0..rng.below(4) {
            cluster.add_history(rng, HISTORY_BEGINS_S + 3 * at);
        }
        cluster
    }

    fn add_history(&mut self, rng: &mut Rng, at_s: u64) {
        let host = pick(rng, &self.hosts);
        let index = rng.below(self.apps.len() as u64) as usize;
        let id = self.apps[index].id.clone();
        let kind = self.apps[index].kind;
        let limit = |role: &str, cpus: f64| json!({ "role": role, "limit": { "cpus": cpus } });
        let operator = |order: Value| json!({ "operator": order });
        let (feature, mut step) = match rng.below(10) {
            0 | 1 if kind == Kind::Volume && rng.chance(1, 2) && self.apps.len() > 1 => {
                self.apps.remove(index);
                let group = json!({ "id": id.trim_end_matches("/app"), "apps": [] });
                (
                    "a removed volume",
                    json!({ "deploy": { "definitions": [group] } }),
                )
            }
            0..=2 => (
                "a suspended app",
                json!({ "scale": { "app": id, "instances": 0 } }),
            ),
            3 => (
                "a deactivated agent",
                operator(json!({ "deactivate": host })),
            ),
            4 => {
                let quota = limit(TEAM, pick(rng, &[1.0, 2.0, 3.5]));
                ("a limit of a team", operator(json!({ "quota": quota })))
            }
            5 => {
                let quota = limit(ROLE, pick(rng, &[3.0, 5.0, 8.0]));
                (
                    "a limit of the scheduler",
                    operator(json!({ "quota": quota })),
                )
            }
            6 => {
                let quota = json!({ "role": "idle", "guarantee": { "cpus": 2 } });
                ("a guarantee", operator(json!({ "quota": quota })))
            }
            7 => {
                let order = json!({ "maintenance": host, "starts_in": "290s", "lasts": "1h" });
                ("a maintenance", operator(order))
            }
            8 if self.failing.is_none()
                && self.apps[index].definition["healthChecks"][0].is_object() =>
            {
                self.failing = Some(id.clone());
                ("failing checks", json!({ "fail_checks": id }))
            }
            _ => ("a lost host", json!({ "power_cut": host })),
        };
        step["at"] = format!("{at_s}s").into();
        self.steps.push(step);
        self.features.push(feature);
    }
}
