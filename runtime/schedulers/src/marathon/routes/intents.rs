//! The one way from a request to the scheduler's plan and apply. Marathon's routes and Tepui's own
//! protocol both build an [`Intent`], and take it through an [`Author`].

use super::Api;
use super::call::Call;
use super::pending::PendingChange;
use super::rights::sees;
use crate::marathon::error::Error;
use crate::marathon::write;
use crate::rights::may_launch;
use std::sync::Arc;
use tepui_apps::{
    Affected, Answer, App, Change, Changed, Command, Denial, Error as Rejected, Intent, Plan,
    Pulls, Reply, Request, Services,
};
use tepui_core::access::{Action, Object, Rights};
use tepui_core::time::Now;
use tepui_core::wire;
use tepui_process::access::Caller;
use tepui_workload::{Basis, DefaultUser, RequestKey};
use tokio::sync::oneshot;

/// What a preparation has found out, and the request that follows from it.
pub type Step<T> = (T, Option<Request>);

/// The caller of a change, inside the scheduler's loop.
#[derive(Clone)]
pub struct Author {
    pub caller: Caller,
    api: Arc<Api>,
    has_nodes_of_0_4: bool,
}

impl Author {
    pub fn rights(&self) -> &Arc<Rights> {
        &self.caller.identity().rights
    }

    pub fn default_user(&self) -> &DefaultUser {
        &self.api.settings.config.user
    }

    /// Plans an intent, with all checks that applying it needs.
    pub fn plan(&self, services: &Services, intent: &Intent, now: Now) -> Result<Plan, Error> {
        self.check(services, intent, now)?;
        let plan = services.plan(intent, self.rights(), now);
        let plan = plan.map_err(|rejected| self.refusal(rejected))?;
        if self.has_nodes_of_0_4
            && let Some(changed) = &plan.changed
        {
            refuse_new_settings(changed)?;
        }
        Ok(plan)
    }

    /// The request that applies an intent. The scheduler must handle it next after [`Self::plan`].
    pub fn request(
        &self,
        intent: Intent,
        basis: Option<Basis>,
        key: Option<RequestKey>,
    ) -> Request {
        Request::Apply {
            intent,
            rights: Arc::clone(self.rights()),
            basis,
            key,
        }
    }

    /// Like [`Self::request`], for a caller who needs no plan.
    fn checked_request(&self, all: &Services, intent: Intent, now: Now) -> Result<Request, Error> {
        if self.has_nodes_of_0_4 {
            self.plan(all, &intent, now)?;
        } else {
            self.check(all, &intent, now)?;
        }
        Ok(self.request(intent, None, None))
    }

    /// Audits what the intent names, and checks what its new tasks use. The scheduler checks all
    /// other permissions when it plans.
    fn check(&self, services: &Services, intent: &Intent, now: Now) -> Result<(), Error> {
        // This comes first, so that no other error can reveal anything about other teams' apps.
        self.audit_named(services, intent)?;
        if self.rights().is_admin() || intent.changes.is_empty() {
            return Ok(());
        }
        for affected in services.affected(intent, now)? {
            let permitted = self.permit(services, &affected);
            permitted.map_err(|rejected| self.refusal(rejected))?;
        }
        Ok(())
    }

    /// Checks the permission for one thing that a change or a procedure affects, including the
    /// users, privileges, host paths and secrets of its new tasks.
    pub fn permit(&self, services: &Services, affected: &Affected) -> Result<(), Rejected> {
        if self.rights().is_admin() {
            return Ok(());
        }
        let permitted = services.permit(affected, self.rights());
        permitted.map_err(|rejected| self.audited(rejected))?;
        if let Affected::App { id, outlines, .. } = affected {
            let object = Object::app(id.as_str());
            let user = self.default_user();
            for outline in outlines {
                may_launch(&self.caller, &object, outline, user).map_err(Rejected::Forbidden)?;
            }
        }
        Ok(())
    }

    /// The error for the caller. A missing permission is audited.
    pub fn refusal(&self, rejected: Rejected) -> Error {
        self.audited(rejected).into()
    }

    fn audited(&self, rejected: Rejected) -> Rejected {
        match rejected {
            Rejected::Denied(denial) => {
                let name = denial.object();
                let what = denial.to_string();
                Rejected::Forbidden(
                    self.caller
                        .forbid(denial.action(), &Object::app(&name), &what),
                )
            }
            other => other,
        }
    }

    /// Writes an audit line about this object, and fails without the permission.
    pub fn audit(&self, action: Action, name: &str) -> Result<(), Error> {
        Ok(self.caller.decide(action, &Object::app(name))?)
    }

    fn audit_named(&self, services: &Services, intent: &Intent) -> Result<(), Error> {
        for denial in services.named_permissions(intent, self.rights())? {
            // The usual refusal would name the app.
            if matches!(denial, Denial::Hidden(_)) {
                return Err(self.refusal(Rejected::Denied(denial)));
            }
            self.audit(denial.action(), &denial.object())?;
        }
        Ok(())
    }
}

/// Refuses a change that gives an app a setting which release 0.4.0 would ignore, and drop.
fn refuse_new_settings(changed: &Changed) -> Result<(), Error> {
    for difference in &changed.deployment.apps {
        let before = difference.before.as_ref().map(|one| &*one.app);
        let Some(after) = difference.after.as_ref().map(|one| &*one.app) else {
            continue;
        };
        let gains = |has: fn(&App) -> bool| has(after) && !before.is_some_and(has);
        let mounts_differently = match before {
            Some(before) => {
                before.conventions != after.conventions
                    || before.has_covered_mount() != after.has_covered_mount()
            }
            None => after.has_covered_mount(),
        };
        let why = if gains(|app| !app.naming.segments.is_empty()) {
            "cannot have segments, which separate the networks of a Compose file, while a node of \
             release 0.4.0 would ignore them. Upgrade all masters, agents and instances of `tepui \
             service` first"
        } else if gains(|app| app.lifecycle.is_optional) {
            "cannot be optional, as with `required: false` in a Compose file, while a node of \
             release 0.4.0 would ignore that. Upgrade all nodes first"
        } else if mounts_differently {
            "cannot change its conventions, or list a volume before one around it, while a node of \
             release 0.4.0 may mount them differently. Upgrade all nodes first"
        } else {
            continue;
        };
        return Err(Error::invalid_at("/", format!("{} {why}", difference.id)));
    }
    Ok(())
}

impl Call {
    pub fn author(&self) -> Author {
        Author {
            caller: self.caller.clone(),
            api: Arc::clone(&self.api),
            has_nodes_of_0_4: self.has_nodes_of_0_4(),
        }
    }

    /// Runs `prepare` in the scheduler's loop. If it returns a request, the scheduler handles that
    /// before anything else. Without one, the answer is [`Reply::Done`].
    pub async fn in_one_step<T: Send + 'static>(
        &self,
        prepare: impl FnOnce(&Services, Now) -> Result<Step<T>, Error> + Send + 'static,
    ) -> Result<(T, Answer), Error> {
        let (sender, mut receiver) = oneshot::channel();
        let prepare = move |services: &Services, now| {
            let (facts, request) = match prepare(services, now) {
                Ok((facts, request)) => (Ok(facts), request),
                Err(error) => (Err(error), None),
            };
            // The client may have disconnected.
            drop(sender.send(facts));
            request.ok_or(Ok(Reply::Done))
        };
        let answer = self.api.instance.ask_prepared(prepare).await?;
        let facts = receiver.try_recv();
        Ok((facts.expect("an answer follows its preparation")?, answer))
    }

    /// Whether a node of release 0.4.0 may lead, which would drop releases and digests.
    pub fn has_nodes_of_0_4(&self) -> bool {
        let status = self.api.instance.status();
        status.has_nodes_before(wire::OF_0_4 + 1)
    }

    /// Applies the intent that `build` makes from the scheduler's state.
    async fn apply(
        &self,
        build: impl FnOnce(&Services) -> Intent + Send + 'static,
    ) -> Result<Plan, Error> {
        let author = self.author();
        let prepare = move |services: &Services, now| {
            let request = author.checked_request(services, build(services), now)?;
            Ok((author, Some(request)))
        };
        let (author, answer) = self.in_one_step(prepare).await?;
        match answer.map_err(|rejected| author.refusal(rejected))? {
            Reply::Applied(plan) => Ok(*plan),
            _ => unreachable!("a request without a key is applied or rejected"),
        }
    }

    /// Applies a command of Marathon's API, which has no dry run.
    pub async fn command(&self, command: Command) -> Result<(), Error> {
        self.refuse_dry_run()?;
        self.apply(|_| command.into()).await.map(drop)
    }

    /// Makes a change of Marathon's API, with the parameters `force`, `wipe`, `startEmpty` and
    /// `dryRun`.
    pub async fn change(&self, change: impl Into<PendingChange>) -> Result<Changed, Error> {
        let change = change.into();
        let deletes_app = matches!(change, PendingChange::Complete(Change::DeleteApp(_)));
        let deletes_group = matches!(change, PendingChange::Complete(Change::DeleteGroup(_)));
        // As in Marathon, `force` defaults to true when an app is deleted, and to false for all
        // other changes.
        let force = self.query.flag("force", deletes_app)?;
        let wipe = (deletes_app || deletes_group) && self.query.flag("wipe", false)?;
        let start_empty = self.start_empty()?;
        let hints = self.hints.clone();
        let build = move |services: &Services| Intent {
            wipe,
            start_empty,
            pulls: Pulls::Forced,
            ..Intent::of(change.resolve(services, &hints), force)
        };
        let is_dry_run = self.is_dry_run()?;
        let plan = if is_dry_run {
            let author = self.author();
            let plan = self.read(move |all, now| author.plan(all, &build(all), now));
            let plan = plan.await;
            // A preview's line would look like that of a real change.
            self.caller.audit_only_refusals();
            plan??
        } else {
            self.apply(build).await?
        };
        let changed = plan.changed.expect("the intent has a change");
        for hint in &changed.hints {
            self.hints.add(hint.text_for(|app| sees(&self.caller, app)));
        }
        if !is_dry_run {
            self.hints.log();
            let names_apps = !changed.apps.is_empty();
            self.announce(&changed, names_apps, self.head.uri.path());
        }
        Ok(changed)
    }

    /// Publishes the events about the definitions of an applied change. If the request only
    /// `names_apps`, the other apps of its deployment get none.
    pub fn announce(&self, changed: &Changed, names_apps: bool, uri: &str) {
        let hub = self.api.events.hub();
        let differences = &changed.deployment.apps;
        for pod in differences.iter().filter(|one| one.is_pod()) {
            let kind = match (&pod.before, &pod.after) {
                (None, _) => "pod_created_event",
                (_, None) => "pod_deleted_event",
                _ => "pod_updated_event",
            };
            hub.publish_about(&[&pod.id], kind, write::now(), &|json, _| {
                json.put("clientIp", self.client());
                json.put("uri", uri);
            });
        }
        // Send `api_post_event` for group changes and rollbacks too. If they change only labels, no
        // task restarts and no status event is sent, so marathon-lb would otherwise miss the
        // change.
        let definitions = if names_apps {
            Vec::from_iter(&changed.apps)
        } else {
            Vec::from_iter(differences.iter().flat_map(|app| &app.after))
        };
        for definition in definitions.iter().filter(|one| one.app.pod.is_none()) {
            let about = [&definition.app.id];
            hub.publish_about(&about, "api_post_event", write::now(), &|json, _| {
                json.put("clientIp", self.client());
                json.put("uri", uri);
                json.object("appDefinition", |json| {
                    write::app::definition(json, definition);
                });
            });
        }
    }
}
