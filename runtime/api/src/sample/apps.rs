//! The made-up scheduler's answers about apps and deployments.

use super::{answer, edit};
use crate::schedulers::definitions::ShowDefinition;
use crate::schedulers::releases::ListReleases;
use crate::schedulers::secrets::{ListSecretUses, SecretUses};
use crate::schedulers::usage::{ShowUsage, ShowVolumeUsage};
use crate::schedulers::volumes::Volumes;
use crate::schedulers::{
    App, AppDetail, AppPage, AppsReport, Autoscale, Call, Check, Deployment, FailedDeployment,
    Failure, GroupDetail, Instance, ListApps, ListDeployments, ListedApps, ListedDeployments,
    Member, Notices, Progress, Reply, Service, ShowApp, ShowAppPage, ShowGroup, ShowNotices, Step,
    StepApp, short_version, versions,
};
use crate::time::Moment;
use crate::view::OperationRow;
use serde_json::{Value, json};

const VERSION: &str = "2026-12-17T13:58:00.000Z";
const EARLIER: &str = "2026-12-09T09:30:00.000Z";
const WHY: &str = "No agent has 2 CPUs free: 24 of 24 have too few.";

/// The apps that lists have.
const LISTED: [&str; 2] = ["/shop/search", "/shop/web"];

pub(super) fn reply(call: &Call) -> Option<Reply> {
    answer(call, |question: ListApps| Some(list(&question)))
        .or_else(|| answer(call, |question: ShowApp| detail(&question)))
        .or_else(|| answer(call, |question: ShowAppPage| page(&question)))
        .or_else(|| answer(call, |question: ShowNotices| notices(&question)))
        .or_else(|| answer(call, |question: ShowGroup| group(&question)))
        .or_else(|| answer(call, |question: ListDeployments| deployments(&question)))
        .or_else(|| {
            answer(call, |question: ListReleases| {
                super::releases::list(&question)
            })
        })
        .or_else(|| answer(call, |question: ShowDefinition| definition_at(&question)))
        .or_else(|| answer(call, |_: ShowUsage| None))
        .or_else(|| answer(call, |_: ShowVolumeUsage| Some(Vec::new())))
        .or_else(|| answer(call, |_: ListSecretUses| Some(SecretUses::from_iter([]))))
}

/// Changes the view of one app in `reply`, whichever question `call` has asked for it.
pub fn edit_app(call: &Call, reply: &mut Reply, change: impl Fn(&ShowApp, &mut AppDetail)) {
    edit(call, reply, |asked: ShowApp, view| change(&asked, view));
    edit(call, reply, |asked: ShowAppPage, page| {
        change(&asked.app, &mut page.view);
    });
}

fn deployed_at() -> Moment {
    Moment::parse(VERSION).expect("a version is a time")
}

fn operations() -> Vec<OperationRow> {
    vec![super::operations::of_volume()]
}

fn app(id: &str) -> Option<App> {
    let mut app = App {
        id: id.into(),
        instances: 2,
        cpus: 2.0,
        mem: 512.0,
        version: VERSION.into(),
        running: 2,
        healthy: 2,
        unhealthy: 0,
        progress: Progress {
            status: String::from("running"),
            serving: 2,
            ..Progress::default()
        },
    };
    match id {
        "/shop/web" => {}
        "/shop/search" => {
            app.instances = 4;
            app.healthy = 1;
            app.unhealthy = 1;
            app.progress.status = String::from("waiting");
            app.progress.why = Some(WHY.into());
            app.progress.serving = 1;
        }
        "/shop/db" => {
            app.progress.failed_deployment = Some(FailedDeployment {
                deployment_id: String::from("d-0"),
                version: String::from("2026-12-17T13:56:00.000Z"),
                outcome: String::from("reverted"),
                reason: Some(String::from("no new instance became ready for 120 s")),
                at: deployed_at(),
                reverted_to: Some(EARLIER.into()),
                is_current: true,
                ..FailedDeployment::default()
            });
        }
        "/shop/admin" => {
            app.instances = 0;
            app.progress.status = String::from("suspended");
            app.progress.serving = 0;
            app.progress.autoscale = Some(Autoscale {
                sleeping: true,
                requests_per_second: Some(0.0),
                ..Autoscale::default()
            });
        }
        _ => return None,
    }
    Some(app)
}

fn definition(app: &App) -> Value {
    let mut definition = json!({
        "id": app.id, "cmd": "./serve $PORT0", "instances": app.instances, "cpus": 2, "mem": 512,
        "env": { "MODE": "live" }, "portDefinitions": [{ "port": 10_000, "name": "http" }],
        "healthChecks": [{ "protocol": "HTTP", "path": "/health", "intervalSeconds": 5 }],
        "upgradeStrategy": { "minimumHealthCapacity": 0.5, "maximumOverCapacity": 0.5 },
    });
    if app.id == "/shop/db" {
        let volume = json!({ "containerPath": "data", "persistent": { "size": 100 } });
        definition["container"] = json!({ "volumes": [volume] });
        definition["upgradeStrategy"]["maximumOverCapacity"] = json!(0);
        definition["rollout"] = json!({ "deadlineSeconds": 120 });
    } else if app.id == "/shop/admin" {
        definition["instances"] = json!(1);
        definition["autoscale"] =
            json!({ "minInstances": 0, "maxInstances": 4, "requestsPerSecond": 50 });
    }
    definition
}

fn earlier_definition(app: &App) -> Value {
    let mut earlier = definition(app);
    earlier["instances"] = json!(3);
    earlier["labels"] = json!({ "team": "shop" });
    earlier.as_object_mut().map(|keys| keys.remove("env"));
    earlier
}

fn definition_at(question: &ShowDefinition) -> Option<serde_json::Map<String, Value>> {
    let app = app(&question.id)?;
    let is = |version| [version, &short_version(version)].contains(&&*question.version);
    let found = if question.version.is_empty() || is(VERSION) {
        definition(&app)
    } else if is(EARLIER) {
        earlier_definition(&app)
    } else {
        return None;
    };
    found.as_object().cloned()
}

fn list(question: &ListApps) -> ListedApps {
    let mut apps = Vec::from_iter(LISTED.into_iter().filter_map(app));
    let mut report = AppsReport::default();
    for app in &apps {
        report.counts.insert(app.progress.status.clone(), 1);
    }
    let status = &question.status;
    apps.retain(|app| status.is_empty() || status.contains(&app.progress.status));
    apps.retain(|app| app.id.contains(&question.name));
    ListedApps {
        total: apps.len(),
        apps,
        report,
        balancers: None,
        volumes: question.extras.volumes.then(super::volumes::listed),
        operations: match question.extras.operations {
            true => operations(),
            false => Vec::new(),
        },
    }
}

fn instance(app: &App, number: u32) -> Instance {
    let is_healthy = number < app.healthy;
    let host = format!("agent-000{number}");
    Instance {
        id: format!("{}.{number}", app.id[1..].replace('/', "_")),
        state: String::from("TASK_RUNNING"),
        staged_at: deployed_at(),
        version: VERSION.into(),
        checks: vec![Check {
            alive: is_healthy,
            last_failure_cause: Some(String::from("status 500")),
        }],
        service: Service {
            ready: true,
            healthy: Some(is_healthy),
            endpoints: vec![format!("{host}:31007")],
            ..Service::default()
        },
        host,
    }
}

fn detail(question: &ShowApp) -> Option<AppDetail> {
    let app = app(&question.id)?;
    let numbers = 0..app.instances.min(2);
    let mut view = AppDetail {
        instance_count: numbers.len(),
        instances: numbers.map(|number| instance(&app, number)).collect(),
        versions: vec![VERSION.into(), EARLIER.into()],
        rollback_to: Some(EARLIER.into()),
        definition: definition(&app),
        ..AppDetail::default()
    };
    if app.id == "/shop/search" {
        view.deployment = Some(deployment());
        view.last_failure = Some(Failure {
            task_id: String::from("cart.25"),
            host: String::from("agent-0003"),
            state: String::from("TASK_FAILED"),
            message: String::from("Command exited with status 1"),
            at: deployed_at(),
        });
    }
    if question.is_complete {
        let changes = versions::changes(&earlier_definition(&app), &view.definition);
        view.changes = vec![changes];
        view.volumes = Volumes::from(super::volumes::listed()).of_app(&app.id);
    }
    Some(AppDetail { app, ..view })
}

fn page(question: &ShowAppPage) -> Option<AppPage> {
    Some(AppPage {
        view: detail(&question.app)?,
        usage: None,
        operations: operations(),
    })
}

fn notices(question: &ShowNotices) -> Option<Notices> {
    app(&question.id).map(|_| Notices::default())
}

fn group(question: &ShowGroup) -> Option<GroupDetail> {
    let member = |app| Member {
        definition: definition(&app),
        urls: Vec::new(),
        app,
    };
    ["/", "/shop"]
        .contains(&&*question.id)
        .then(|| GroupDetail {
            members: LISTED.into_iter().filter_map(app).map(member).collect(),
            ..GroupDetail::default()
        })
}

/// The only deployment, which never ends.
fn deployment() -> Deployment {
    let search = StepApp {
        id: String::from("/shop/search"),
        instances: 4,
        progress: Progress {
            serving: 1,
            why: Some(WHY.into()),
            ..Progress::default()
        },
        ..StepApp::default()
    };
    Deployment {
        id: String::from("d-1"),
        version: VERSION.into(),
        purpose: String::from("replacing the instances of /shop/search"),
        apps: vec![search.id.clone()],
        step: 1,
        step_count: 2,
        current: Step {
            paused: false,
            apps: vec![search],
        },
    }
}

fn deployments(question: &ListDeployments) -> Option<ListedDeployments> {
    let found = ["", "d-1"].contains(&&*question.id).then(deployment);
    Some(ListedDeployments::first_of(found.into_iter()))
}
