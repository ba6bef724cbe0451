//! Generates random app definitions that resemble those of users.

use serde_json::{Value, json};
use tepui_core::rng::Rng;

/// The only secret that exists.
pub const SECRET: &str = "db";
/// The app group whose apps run in a separate role.
pub const TEAM: &str = "team";
/// The role of the scheduler of apps.
pub const ROLE: &str = "svc";

/// The kind of a test app, named after the feature that restricts where its instances may run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Plain,
    OnePerHost,
    TwoPerHost,
    SpreadOverRacks,
    InOneRack,
    FixedPort,
    Volume,
    MountDisk,
    Pod,
    EveryAgent,
    TeamRole,
    ReservedOnly,
    Autoscaled,
    Secret,
    MissingSecret,
    /// The only writer of a named volume. Only other kinds turn into it.
    OnlyWriter,
}

impl Kind {
    /// The kinds of apps in a new cluster. Common kinds are listed twice.
    pub const USUAL: [Kind; 16] = [
        Kind::Plain,
        Kind::Plain,
        Kind::OnePerHost,
        Kind::TwoPerHost,
        Kind::SpreadOverRacks,
        Kind::InOneRack,
        Kind::FixedPort,
        Kind::Volume,
        Kind::Volume,
        Kind::Pod,
        Kind::EveryAgent,
        Kind::TeamRole,
        Kind::TeamRole,
        Kind::ReservedOnly,
        Kind::Autoscaled,
        Kind::Secret,
    ];
}

/// A random element of `all`.
pub fn pick<T: Clone>(rng: &mut Rng, all: &[T]) -> T {
    all[rng.below(all.len() as u64) as usize].clone()
}

/// A randomly generated app or pod, with its JSON definition.
#[derive(Clone, Debug)]
pub struct Drawn {
    pub id: String,
    pub kind: Kind,
    pub definition: Value,
}

impl Drawn {
    /// Generates an app of this kind. `number` makes its ID and its port unique.
    pub fn new(rng: &mut Rng, kind: Kind, number: usize) -> Drawn {
        let id = match kind {
            Kind::TeamRole => format!("/{TEAM}/app{number}"),
            _ => format!("/group{number}/app"),
        };
        let cpus = pick(rng, &[0.25, 0.25, 0.5, 0.5, 1.0, 1.5]);
        let mut app = json!({
            "id": id, "cmd": "serve 1", "cpus": cpus, "mem": pick(rng, &[64, 256, 700]),
            "instances": 1 + rng.below(3),
        });
        if rng.chance(2, 3) {
            let check = pick(rng, &["HTTP", "MESOS_TCP"]);
            app["healthChecks"] =
                json!([{ "protocol": check, "intervalSeconds": 2, "timeoutSeconds": 1 }]);
        }
        if rng.chance(1, 2) && !matches!(kind, Kind::Volume | Kind::MountDisk) {
            let (least, over) = pick(rng, &[(0.5, 0.0), (0.5, 0.5), (0.0, 0.0), (1.0, 0.25)]);
            app["upgradeStrategy"] =
                json!({ "minimumHealthCapacity": least, "maximumOverCapacity": over });
        }
        if rng.chance(1, 6) && matches!(kind, Kind::Plain | Kind::TwoPerHost | Kind::TeamRole) {
            app["rollout"] = json!({ "deadlineSeconds": 40, "canaries": rng.below(2) });
        }
        add_rules(rng, &mut app, kind, number);
        Drawn {
            id,
            kind,
            definition: app,
        }
    }

    /// A new version of the app, which may request more or fewer resources.
    pub fn upgraded(&self, rng: &mut Rng) -> Value {
        let mut new = self.definition.clone();
        let cpus = pick(rng, &[0.25, 0.5, 1.0, 1.5, 2.5]);
        if self.kind == Kind::Pod {
            new["containers"][0]["exec"]["command"]["shell"] = "serve 2".into();
            new["containers"][0]["resources"]["cpus"] = cpus.into();
            return new;
        }
        new["cmd"] = "serve 2".into();
        match rng.below(5) {
            0 => new["cpus"] = cpus.into(),
            1 if self.kind == Kind::OnlyWriter => {}
            1 => new["instances"] = (1 + rng.below(5)).into(),
            2 if self.kind == Kind::Volume => {
                let size = pick(rng, &[20, 150, 400]);
                new["container"]["volumes"][0]["persistent"]["size"] = size.into();
            }
            2 if self.kind == Kind::Autoscaled => new["autoscale"]["minInstances"] = 4.into(),
            2 => new["constraints"] = json!([["hostname", "UNIQUE"]]),
            3 if matches!(self.kind, Kind::Volume | Kind::MountDisk) => {
                let size = if cpus < 1.0 { "20Mi" } else { "400Mi" };
                new["volumes"] = json!([{ "path": "added", "size": size }]);
            }
            _ => {}
        }
        new
    }
}

fn add_rules(rng: &mut Rng, app: &mut Value, kind: Kind, number: usize) {
    let volume = |persistent: Value| {
        let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": persistent });
        json!({ "type": "MESOS", "volumes": [volume] })
    };
    let mut with_secret = |name: &str| {
        app["secrets"] = json!({ "s": { "source": name } });
        app["env"] = json!({ "PASSWORD": { "secret": "s" } });
    };
    match kind {
        Kind::Plain | Kind::TeamRole | Kind::OnlyWriter => {}
        Kind::Secret => with_secret(SECRET),
        Kind::MissingSecret => with_secret("missing"),
        Kind::OnePerHost => app["constraints"] = json!([["hostname", "UNIQUE"]]),
        Kind::TwoPerHost => app["constraints"] = json!([["hostname", "MAX_PER", "2"]]),
        Kind::SpreadOverRacks => app["constraints"] = json!([["rack", "GROUP_BY", "2"]]),
        Kind::InOneRack => app["constraints"] = json!([["rack", "LIKE", "r0"]]),
        Kind::FixedPort => {
            app["requirePorts"] = true.into();
            app["portDefinitions"] = json!([{ "port": 31_000 + number }]);
        }
        Kind::Volume => {
            app["container"] = volume(json!({ "size": pick(rng, &[50, 100, 250]) }));
            app["instances"] = (1 + rng.below(2)).into();
        }
        Kind::MountDisk => {
            app["container"] = volume(json!({ "size": 100, "type": "mount" }));
            app["instances"] = 1.into();
        }
        Kind::EveryAgent => {
            app["labels"] = json!({ "TEPUI_EVERY_AGENT": "true" });
            app["cpus"] = pick(rng, &[0.1, 0.25, 0.75]).into();
            app["instances"] = 1.into();
        }
        Kind::ReservedOnly => {
            app["acceptedResourceRoles"] = json!([ROLE]);
            app["portDefinitions"] = json!([]);
            app["healthChecks"] = json!([]);
            app["cpus"] = 0.25.into();
            app["mem"] = 64.into();
        }
        Kind::Autoscaled => app["autoscale"] = json!({ "maxInstances": 6, "cpu": 0.5 }),
        Kind::Pod => {
            let container = |name: &str, cpus: &Value| {
                json!({ "name": name, "exec": { "command": { "shell": "serve 1" } },
                    "resources": { "cpus": cpus, "mem": 64 } })
            };
            *app = json!({
                "id": app["id"], "scaling": { "instances": app["instances"] },
                "containers": [container("main", &app["cpus"]), container("side", &json!(0.25))],
            });
        }
    }
}
