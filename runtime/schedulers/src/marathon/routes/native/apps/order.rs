//! Turns an order into the scheduler's intent. Parsing needs no state, and runs outside the
//! scheduler's loop. Resolving runs inside.

use crate::hints::Hints;
use crate::marathon::error::Error;
use crate::marathon::routes::call::{Call, aside, existing, valid};
use crate::marathon::routes::intents::Author;
use crate::marathon::routes::native::releases::project_named;
use crate::marathon::routes::pending::PendingChange;
use crate::marathon::routes::rights::sees;
use crate::marathon::routes::snapshot::find_version;
use crate::marathon::routes::{groups, named};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_api::change::{CHANGES_MAX, Change as Ordered};
use tepui_api::schedulers::protocol::Order;
use tepui_apps::{
    AppChange, Change, Command, Control, Deployment, DeploymentId, Error as Rejected, Force,
    Intent, Mode, PathId, Pulls, ReleaseOrder, Services,
};
use tepui_core::access::Action;
use tepui_formats::marathon::read::{self, Problems};

/// An order whose definitions are read.
#[derive(Clone)]
pub struct ParsedOrder {
    /// Each change, with the hints about its definition.
    changes: Vec<(Parsed, Hints)>,
    force: bool,
    wipe: bool,
    start_empty: BTreeSet<PathId>,
    /// `None` while the cluster makes no releases. The root stands for the default project.
    release: Option<ReleaseOrder>,
    pulls: Pulls,
}

#[derive(Clone)]
enum Parsed {
    /// A definition of this app or pod, which need not exist.
    Put(PathId, PendingChange),
    /// Another change of this app or pod, which must exist.
    OfApp(PathId, PendingChange),
    OfGroup(PathId, Change),
    /// Holds a version, or its short name.
    Revert(PathId, String),
    ResetDelay(PathId),
    /// Holds a deployment's id, or an app or a group that it changes.
    Control(String, Control),
    Rollback(DeploymentId),
    Cancel(DeploymentId),
    /// Holds a project or a job, and the number of a release if the user has chosen one.
    RollbackProject(String, Option<u32>),
    /// The root stands for the default project.
    PutRelease(PathId),
}

/// What one change of an order is about.
pub enum Target {
    App(PathId),
    Group(PathId),
    Deployment(Arc<Deployment>),
}

/// An order in the scheduler's terms.
pub struct Resolved {
    pub intent: Intent,
    /// The target of each change, and the hints about its definition.
    pub targets: Vec<(Target, Hints)>,
}

impl ParsedOrder {
    /// Also returns the order.
    pub async fn of(call: &Call, order: Order) -> Result<(Order, ParsedOrder), Error> {
        let is_list = order.changes.len() > 1;
        let is_definition = |one: &Ordered| one.definition().is_some();
        if order.changes.is_empty()
            || order.changes.len() > CHANGES_MAX
            || is_list && !order.changes.iter().all(is_definition)
        {
            let text = format!("An order has one change, or up to {CHANGES_MAX} definitions.");
            return Err(Error::bad_request(text));
        }
        let is_group = |one: &Ordered| matches!(one, Ordered::PutGroup { .. });
        let mut volumes = BTreeSet::new();
        if order.changes.iter().any(is_group) {
            volumes = groups::named_volumes(call).await?;
        }
        let (order, changes) = aside(call.raw_body().len(), move || {
            let changes = order.changes.iter().enumerate().map(|(index, change)| {
                let hints = Hints::default();
                match parse(change, &volumes, &hints) {
                    Ok(parsed) => Ok((parsed, hints)),
                    Err(error) if is_list => Err(in_list(error, index)),
                    Err(error) => Err(error),
                }
            });
            let changes: Result<Vec<_>, Error> = changes.collect();
            (order, changes)
        })
        .await?;
        let changes = changes.map_err(|error| super::in_words(error, &order))?;
        for (parsed, _) in &changes {
            if let Parsed::OfGroup(_, change) = parsed {
                groups::check_volumes(call, change)?;
            }
        }
        let names = order.start_empty.iter().map(String::as_str);
        let mut parsed = ParsedOrder {
            release: Some(super::release::parse(call, &order.release).await?),
            pulls: Pulls::Kept,
            changes,
            force: order.force,
            wipe: matches!(order.changes[0], Ordered::Destroy { wipe: true, .. }),
            start_empty: named::owners("Each entry of start_empty", names)?,
        };
        if call.has_nodes_of_0_4() {
            parsed.refuse_release()?;
        } else if is_definition(&order.changes[0])
            || matches!(order.changes[0], Ordered::Restart { .. })
        {
            parsed.look_up_images(call).await?;
        }
        Ok((order, parsed))
    }

    /// Deploys as release 0.4.0 does, unless the order needs a release.
    fn refuse_release(&mut self) -> Result<(), Error> {
        let order = self.release.take();
        let has_jobs = |one: &ReleaseOrder| one.jobs.is_complete() && !one.jobs.is_empty();
        if order.is_some_and(|one| has_jobs(&one) || one.images_from.is_some())
            || matches!(
                self.changes[0].0,
                Parsed::RollbackProject(..) | Parsed::PutRelease(_)
            )
        {
            let why =
                "needs releases, which begin once no node runs Tepui 0.4.0. Upgrade all nodes";
            return Err(Error::invalid_at("/", why));
        }
        Ok(())
    }

    /// Asks agents what the tags of the order's images mean now.
    async fn look_up_images(&mut self, call: &Call) -> Result<(), Error> {
        let (author, mut probe) = (call.author(), self.clone());
        for (_, hints) in &mut probe.changes {
            *hints = Hints::default();
        }
        let read = call.read(move |services, _| {
            // The plan reports a refusal.
            let resolved = probe.resolve(services, &author).ok()?;
            Some(services.image_queries(&resolved.intent, author.rights()))
        });
        if let Some(queries) = read.await?.filter(|all| !all.is_empty()) {
            let answers = crate::marathon::images::resolve(&call.api.instance, queries).await;
            self.pulls = Pulls::Resolved(answers);
        }
        Ok(())
    }

    /// Runs in the scheduler's loop.
    pub fn resolve(self, services: &Services, author: &Author) -> Result<Resolved, Error> {
        let mut intent = Intent {
            force: if self.force {
                Force::Always
            } else {
                Force::ToStop
            },
            wipe: self.wipe,
            start_empty: self.start_empty,
            pulls: self.pulls,
            ..Intent::default()
        };
        let mut targets = Vec::new();
        let mut project = None;
        for (parsed, hints) in self.changes {
            if let Parsed::OfApp(id, _) | Parsed::Revert(id, _) | Parsed::ResetDelay(id) = &parsed {
                require_app(services, author, id)?;
            }
            let target = match parsed {
                Parsed::Put(id, change) | Parsed::OfApp(id, change) => {
                    let change = change.resolve(services, &hints);
                    // A definition with only an id and a version does not say what it is.
                    if let Change::Apps { apps, .. } = &change
                        && let [(_, AppChange::Revert(version))] = apps[..]
                        && services.group_versions(&id).is_some()
                    {
                        intent
                            .changes
                            .push(Change::RevertGroup(id.clone(), version));
                        Target::Group(id)
                    } else {
                        intent.changes.push(change);
                        Target::App(id)
                    }
                }
                Parsed::RollbackProject(name, number) => {
                    let id = project_named(services, &author.caller, &name)?;
                    super::release::roll_back(services, author, &id, number, &mut intent)?;
                    if let [Change::RestoreRelease(..)] = intent.changes[..] {
                        project = Some(id.clone());
                    }
                    Target::Group(id)
                }
                Parsed::PutRelease(id) => {
                    let id = super::release::of_jobs(services, author, id, self.release.as_ref())?;
                    project = Some(id.clone());
                    Target::Group(id)
                }
                Parsed::Rollback(id) | Parsed::Cancel(id)
                    if let Some((waiting, _)) = services
                        .fetching_releases()
                        .find(|(one, _)| one.deployment == id) =>
                {
                    intent.command = Some(Command::Cancel(id));
                    Target::Group(waiting.project.clone())
                }
                Parsed::OfGroup(id, change) => {
                    intent.changes.push(change);
                    Target::Group(id)
                }
                Parsed::Revert(id, text) => {
                    let version = find_version(services, &id, &text)?;
                    let apps = vec![(id.clone(), AppChange::Revert(version))];
                    let mode = Mode::Update;
                    intent.changes.push(Change::Apps { apps, mode });
                    Target::App(id)
                }
                Parsed::ResetDelay(id) => {
                    intent.command = Some(Command::ResetDelay(id.clone()));
                    Target::App(id)
                }
                Parsed::Control(name, control) => {
                    let found = deployment_named(services, author, &name)?;
                    intent.command = Some(Command::Control(found.id.clone(), control));
                    Target::Deployment(found)
                }
                Parsed::Rollback(id) => {
                    intent.changes.push(Change::Rollback(id.clone()));
                    Target::Deployment(deployment(services, author, id)?)
                }
                Parsed::Cancel(id) => {
                    intent.command = Some(Command::Cancel(id.clone()));
                    Target::Deployment(deployment(services, author, id)?)
                }
            };
            targets.push((target, hints));
        }
        if let Some(mut order) = self.release {
            let named = Some(order.project.clone()).filter(|id| !id.is_root());
            let of_definitions = services.default_project(&intent.changes, author.rights());
            if let Some(id) = project.or(of_definitions.map(|usual| named.unwrap_or(usual))) {
                order.project = id;
                intent.release = Some(Box::new(order));
            }
        }
        Ok(Resolved { intent, targets })
    }
}

fn parse(change: &Ordered, volumes: &BTreeSet<PathId>, hints: &Hints) -> Result<Parsed, Error> {
    let name = change.name();
    let app = || existing("App", name).map_err(|_| no_app(name));
    let control = |control| Parsed::Control(name.to_string(), control);
    Ok(match change {
        Ordered::PutApp { definition } => {
            let id = valid(name)?;
            let apps = vec![update(&id, definition, false)?];
            let mode = Mode::Put;
            Parsed::Put(id, PendingChange::Updates { apps, mode })
        }
        Ordered::PutPod { definition } => {
            let id = valid(name)?;
            let pod = hints.collect(|hints| read::new_pod(definition, Some(id.clone()), hints))?;
            let apps = vec![pod];
            let mode = Mode::Put;
            Parsed::Put(id, Change::Apps { apps, mode }.into())
        }
        Ordered::PutGroup { definition } => {
            let id = valid(name)?;
            let context = read::GroupContext {
                is_complete: true,
                existing: Some(volumes),
            };
            let read =
                |hints: &mut _| read::group_change(definition, &id, Mode::Put, context, hints);
            let change = hints.collect(read)?;
            Parsed::OfGroup(id, change)
        }
        Ordered::Scale { instances, .. } => {
            let app = update(&app()?, &json!({ "instances": instances }), true)?;
            let mode = Mode::Update;
            Parsed::OfApp(app.0.clone(), PendingChange::Instances { app, mode })
        }
        Ordered::Restart { .. } => Parsed::OfApp(app()?, Change::Restart(app()?).into()),
        Ordered::Destroy { .. } => Parsed::OfApp(app()?, Change::DeleteApp(app()?).into()),
        Ordered::Revert { version, .. } => Parsed::Revert(app()?, version.clone()),
        Ordered::ResetDelay { .. } => Parsed::ResetDelay(app()?),
        Ordered::DestroyGroup { .. } => {
            let id = existing("Group", name)?;
            Parsed::OfGroup(id.clone(), Change::DeleteGroup(id))
        }
        Ordered::RollbackProject { to, .. } => Parsed::RollbackProject(name.to_string(), *to),
        Ordered::PutRelease { .. } => Parsed::PutRelease(super::release::valid_project(name)?),
        Ordered::Promote { early, .. } => control(Control::Promote { force: *early }),
        Ordered::Pause { .. } => control(Control::Pause),
        Ordered::Resume { .. } => control(Control::Resume),
        Ordered::Rollback { .. } => Parsed::Rollback(DeploymentId::new(name)),
        Ordered::Cancel { .. } => Parsed::Cancel(DeploymentId::new(name)),
        _ => return Err(Error::bad_request("This is no change of apps.")),
    })
}

fn update(id: &PathId, body: &Value, is_partial: bool) -> Result<(PathId, read::AppUpdate), Error> {
    let problems = Problems::default();
    let json = problems.root(body).required();
    Ok(problems.or(read::app_update(&json, Some(id.clone()), is_partial))?)
}

/// Starts the paths of a validation error with the index of its change, as the scheduler does.
fn in_list(mut error: Error, index: usize) -> Error {
    let details = error.body.get_mut("details").and_then(Value::as_array_mut);
    for detail in details.into_iter().flatten() {
        let path = detail["path"].as_str().unwrap_or_default();
        detail["path"] = format!("/({index}){}", path.trim_end_matches('/')).into();
    }
    error
}

fn not_found(message: String, next: &str) -> Error {
    let mut error = Error::not_found(message);
    error.body["next"] = next.into();
    error
}

fn shown(name: &str) -> String {
    format!("/{}", tepui_http::excerpt(name.trim_matches('/')))
}

fn no_app(name: &str) -> Error {
    let message = format!("There is no app {}.", shown(name));
    not_found(message, "See the list of apps.")
}

fn require_app(services: &Services, author: &Author, id: &PathId) -> Result<(), Error> {
    // The answer must not reveal whether another team's app exists.
    if !sees(&author.caller, id) {
        author.audit(Action::UpdateApps, id.as_str())?;
    }
    match services.stored_app(id) {
        Some(_) => Ok(()),
        None => Err(no_app(id.as_str())),
    }
}

/// The deployments in progress of which the author may see all apps.
fn visible(services: &Services, author: &Author) -> Vec<Arc<Deployment>> {
    let all = services.deployments().into_iter();
    let mut all = Vec::from_iter(all.map(|view| view.deployment));
    all.retain(|one| one.apps.iter().all(|app| sees(&author.caller, &app.id)));
    all
}

fn deployment(all: &Services, author: &Author, id: DeploymentId) -> Result<Arc<Deployment>, Error> {
    let found = visible(all, author).into_iter().find(|one| one.id == id);
    Ok(found.ok_or(Rejected::NoDeployment(id))?)
}

/// The deployment whose id is `name`, or else the only deployment of the app or group `name`.
fn deployment_named(all: &Services, author: &Author, name: &str) -> Result<Arc<Deployment>, Error> {
    let group = PathId::parse(name).ok();
    let is_named = |app: &PathId| group.iter().any(|id| id.contains(app));
    let mut found = visible(all, author);
    found.retain(|one| one.id.as_str() == name || one.apps.iter().any(|app| is_named(&app.id)));
    let (count, next) = match <[_; 1]>::try_from(found) {
        Ok([only]) => return Ok(only),
        Err(none) if none.is_empty() => (
            "No deployment is",
            "`tepui apps` shows the state of each app. For a host, use `tepui reactivate`.",
        ),
        Err(_) => ("Several deployments are", "Specify one app."),
    };
    let message = format!("{count} in progress for {}.", shown(name));
    Err(not_found(message, next))
}
