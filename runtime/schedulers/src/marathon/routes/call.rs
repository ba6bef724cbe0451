//! One request to the Marathon API, with the helper methods that the route handlers share.

use super::Api;
use super::pending::{PendingChange, PendingRequest};
use super::rights::sees;
use crate::cli::SERVICE;
use crate::hints::Hints;
use crate::marathon::error::Error;
use crate::marathon::request::Query;
use crate::marathon::write::{self, Object, deployment};
use axum::body::Bytes;
use axum::extract::ConnectInfo;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::Value;
use std::net::SocketAddr;
use std::sync::Arc;
use tepui_api::schedulers::{ChangeReport, Report};
use tepui_core::model::HostServices;
use tepui_core::time::Now;
use tepui_core::wire;
use tepui_formats::marathon;
use tepui_process::access::Caller;
use tepui_services::{App, Change, Changed, PathId, Reply, Request, RoutingRequest, Services};

pub type Answer = Result<Response, Error>;

pub struct Call {
    pub api: Arc<Api>,
    pub query: Query,
    pub head: Parts,
    pub hints: Hints,
    pub caller: Caller,
    body: Bytes,
}

impl Call {
    pub fn new(api: Arc<Api>, head: Parts, body: Bytes) -> Call {
        Call {
            api,
            query: Query::of(head.uri.query()),
            caller: Caller::in_head(&head),
            head,
            hints: Hints::default(),
            body,
        }
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.headers.get(name)?.to_str().ok()
    }

    /// The client's address. Use it only in events, because the client can forge it.
    pub fn client(&self) -> String {
        let forwarded = self
            .header("x-forwarded-for")
            .and_then(|all| all.split(',').next());
        let peer = self.head.extensions.get::<ConnectInfo<SocketAddr>>();
        let peer = || peer.map(|peer| peer.0.ip().to_string());
        forwarded
            .map(tepui_http::excerpt)
            .or_else(peer)
            .unwrap_or_default()
    }

    pub fn embeds(&self, name: &str) -> bool {
        self.query.all("embed").any(|value| value == name)
    }

    /// Parses the body as JSON, whatever its `Content-Type`, and passes it to `read`.
    pub async fn body<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Value) -> Result<T, marathon::Error> + Send + 'static,
    ) -> Result<T, Error> {
        let body = self.body.clone();
        let read = move || {
            let json = tepui_process::json_file::parse(&body)
                .map_err(|error| Error::malformed(error.to_string()))?;
            read(&json).map_err(Error::from)
        };
        aside(self.body.len(), read).await?
    }

    pub fn raw_body(&self) -> &[u8] {
        &self.body
    }

    /// Reads the scheduler's state. `read` runs in the scheduler's loop.
    pub async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Services, Now) -> T + Send + 'static,
    ) -> Result<T, Error> {
        Ok(self.api.instance.read(read).await?)
    }

    pub async fn ask(&self, request: Request) -> Result<Reply, Error> {
        Ok(self.api.instance.ask(request).await??)
    }

    pub async fn route(&self, request: RoutingRequest) -> Result<(), Error> {
        self.ask(Request::Routing(request)).await?;
        Ok(())
    }

    /// Fails unless agents follow this scheduler's cluster network and load balancers.
    pub fn require_host_services(&self) -> Result<(), Error> {
        let name = &self.api.settings.framework_name;
        if format!("{}/{name}", SERVICE.command) == HostServices::SCHEDULER {
            return Ok(());
        }
        let text = format!(
            "This scheduler has the framework name '{name}', but agents take the cluster network \
             and load balancers only from the `tepui service` with the default name '{}'. Send \
             the request there.",
            SERVICE.api
        );
        Err(Error::invalid_at("/", text))
    }

    pub fn is_dry_run(&self) -> Result<bool, Error> {
        self.query.flag("dryRun", false)
    }

    /// Rejects `dryRun` on requests that do not support it. Ignoring it would make the very change
    /// that the client wants to avoid.
    pub fn refuse_dry_run(&self) -> Result<(), Error> {
        if self.is_dry_run()? {
            Err(Error::bad_request(
                "This request has no dry run. Remove 'dryRun'.",
            ))
        } else {
            Ok(())
        }
    }

    /// Makes a change with the request's parameters `force` and `dryRun`.
    pub async fn change(&self, change: impl Into<PendingChange>) -> Result<Changed, Error> {
        let change = change.into();
        // As in Marathon, `force` defaults to true when an app is deleted, and to false for all
        // other changes.
        let deletes_app = matches!(change, PendingChange::Complete(Change::DeleteApp(_)));
        let force = self.query.flag("force", deletes_app)?;
        let dry_run = self.is_dry_run()?;
        self.check(&change).await?;
        if self.api.instance.status().has_nodes_before(wire::OF_0_4) {
            self.refuse_newest_settings(change.clone(), force).await?;
        }
        let request = PendingRequest {
            change,
            force,
            dry_run,
            start_empty: self.start_empty()?,
            guard: self.guard().await?,
        };
        let changed = self.submit(request).await;
        if dry_run {
            // A preview's line would look like that of a real change.
            self.caller.audit_only_refusals();
        }
        let changed = changed?;
        for hint in &changed.hints {
            self.hints.add(hint.text_for(|app| sees(&self.caller, app)));
        }
        if !dry_run {
            self.hints.log();
        }
        // Send `api_post_event` for group changes and rollbacks too. If they change only labels, no
        // task restarts and no status event is sent, so marathon-lb would otherwise miss the
        // change.
        let others = if changed.apps.is_empty() {
            changed.deployment.apps.iter()
        } else {
            [].iter()
        };
        let definitions = changed.apps.iter().chain(others.flat_map(|app| &app.after));
        if !dry_run {
            self.announce_pods(&changed);
        }
        for definition in definitions.filter(|one| !dry_run && one.app.pod.is_none()) {
            self.api.events.hub().publish_about(
                &[&definition.app.id],
                "api_post_event",
                write::now(),
                &|json, _| {
                    json.put("clientIp", self.client());
                    json.put("uri", self.head.uri.path());
                    json.object("appDefinition", |json| {
                        write::app::definition(json, definition);
                    });
                },
            );
        }
        Ok(changed)
    }

    async fn submit(&self, request: PendingRequest) -> Result<Changed, Error> {
        let hints = self.hints.clone();
        let prepare =
            move |services: &Services, now| request.prepare(services, now, &hints).map_err(Err);
        let Reply::Changed(changed) = self.api.instance.ask_prepared(prepare).await?? else {
            unreachable!("the answer to a change is Reply::Changed");
        };
        Ok(*changed)
    }

    fn announce_pods(&self, changed: &Changed) {
        for pod in changed.deployment.apps.iter().filter(|one| one.is_pod()) {
            let kind = match (&pod.before, &pod.after) {
                (None, _) => "pod_created_event",
                (_, None) => "pod_deleted_event",
                _ => "pod_updated_event",
            };
            let hub = self.api.events.hub();
            hub.publish_about(&[&pod.id], kind, write::now(), &|json, _| {
                json.put("clientIp", self.client());
                json.put("uri", self.head.uri.path());
            });
        }
    }

    /// Refuses a change that adds a new setting while some nodes run an earlier release, which
    /// would drop that setting.
    async fn refuse_newest_settings(
        &self,
        change: PendingChange,
        force: bool,
    ) -> Result<(), Error> {
        let preview = PendingRequest {
            change,
            force,
            dry_run: true,
            start_empty: self.start_empty()?,
            guard: None,
        };
        let changed = self.submit(preview).await?;
        let status = self.api.instance.status();
        let apps = changed.deployment.apps.iter();
        let mut added = apps.filter_map(|app| {
            let before = app.before.as_ref().map(|one| &*one.app);
            let after = &app.after.as_ref()?.app;
            let mut name = None;
            if status.has_nodes_before(wire::OF_0_2) {
                name = added_setting(before, after);
            }
            if status.has_nodes_before(wire::OF_0_3) {
                name = name.or(setting_added_in_0_3(before, after));
            }
            Some((app.id.clone(), name?))
        });
        let mut new_volumes = changed.volumes.iter().filter(|one| one.before.is_none());
        let in_group = || Some((new_volumes.next()?.id.group()?, "named volumes"));
        let Some((id, name)) = added.next().or_else(in_group) else {
            return Ok(());
        };
        let text = format!(
            "{id} cannot have {name} until all masters, agents and instances of `tepui service` \
             are upgraded, because an earlier release would not follow it"
        );
        Err(Error::invalid_at("/", text))
    }

    /// Fails while any master or scheduler instance runs a release before 0.3.0. Call this for
    /// requests whose result such a release would ignore.
    pub fn require_release_0_3(&self) -> Result<(), Error> {
        refuse_if_older(self.api.instance.status().has_nodes_before(wire::OF_0_3))
    }

    /// Fails while any master or scheduler instance runs a release before 0.2.0. Call this for
    /// requests whose result such a release would ignore.
    pub fn require_release_0_2(&self) -> Result<(), Error> {
        refuse_if_older(self.api.instance.status().has_nodes_before(wire::OF_0_2))
    }

    /// Applies `change` to the scheduler's apps, and responds with the resulting deployment.
    pub async fn deploy(&self, change: Change) -> Answer {
        let removes = matches!(change, Change::DeleteApp(_) | Change::DeleteGroup(_));
        let wipes = removes && self.query.flag("wipe", false)? && !self.is_dry_run()?;
        let changed = self.change(change).await?;
        // Wipe only if the deployment has steps. Otherwise nothing was removed, and its version
        // would identify the volumes of an earlier change.
        if wipes && !changed.deployment.steps.is_empty() {
            (self.ask(Request::WipeRemoved(changed.deployment.version))).await?;
        }
        self.deployed(&changed, None, None)
    }

    /// Builds the response to a change. `created` is the path of the resource that the change
    /// created, if any. `body` writes the response body; if it is `None`, the body identifies the
    /// change's deployment.
    pub fn deployed(
        &self,
        changed: &Changed,
        created: Option<String>,
        body: Option<fn(&mut Object<'_>, &Changed)>,
    ) -> Answer {
        let plan = &*changed.deployment;
        let is_dry_run = self.is_dry_run()?;
        let mut response = json(write::object(|json| {
            match body {
                _ if is_dry_run => deployment::steps(json, plan, self.embeds("tepui")),
                Some(body) => body(json, changed),
                None => deployment::started(json, plan),
            }
            if self.embeds("tepui") {
                let mut report = ChangeReport {
                    hints: self.hints.list(),
                    paused: changed.is_paused,
                    unchanged: changed.is_unchanged,
                    runs: plan.steps_to_run().map(ToString::to_string).collect(),
                    ..ChangeReport::default()
                };
                write::data::add(&mut report, changed);
                report.defaults = is_dry_run.then(|| String::from("0.4"));
                // The response for a pod is the pod's definition, which has no field for the
                // deployment. So add the deployment's id and version here.
                if !is_dry_run && changed.apps.iter().any(|one| one.app.pod.is_some()) {
                    report.version = Some(plan.version.to_string());
                    report.deployment_id = Some(plan.id.as_str().into());
                }
                json.object("tepui", |json| report.write(json));
            }
        }));
        self.hints.add_to(&mut response);
        if is_dry_run {
            return Ok(response);
        }
        set_header(&mut response, "marathon-deployment-id", plan.id.as_str());
        if let Some(path) = created {
            *response.status_mut() = StatusCode::CREATED;
            let host = self.header("host").unwrap_or(self.api.instance.address());
            let url = format!("{}://{host}{path}", tepui_http::secure::scheme());
            set_header(&mut response, "location", &url);
        }
        Ok(response)
    }
}

fn refuse_if_older(has_older_nodes: bool) -> Result<(), Error> {
    let text = "This needs the masters and all instances of `tepui service` to be upgraded.";
    match has_older_nodes {
        true => Err(Error::invalid_at("/", text)),
        false => Ok(()),
    }
}

/// Parses the id of an app or group that must exist. An invalid id is reported as not found.
pub fn existing(kind: &str, id: &str) -> Result<PathId, Error> {
    match PathId::parse(id) {
        Ok(id) if !id.is_named_volume() => Ok(id),
        _ => Err(Error::unknown(kind, tepui_http::excerpt(id))),
    }
}

/// Parses the id of an app or group that need not exist yet. An invalid id is reported as a
/// validation error.
pub fn valid(id: &str) -> Result<PathId, Error> {
    PathId::parse(id).map_err(|error| Error::invalid_at("/id", error.to_string()))
}

pub fn set_header(response: &mut Response, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response
            .headers_mut()
            .insert(HeaderName::from_static(name), value);
    }
}

pub fn json(body: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], body).into_response()
}

/// Runs `work` on another thread if it processes many bytes, and otherwise inline.
pub async fn aside<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let done = crate::instance::aside(bytes, work).await;
    done.map_err(|_| {
        Error::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "This instance is shutting down.",
        )
    })
}

/// Returns a setting that the change adds and that release 0.2.0 does not support.
fn setting_added_in_0_3(before: Option<&App>, after: &App) -> Option<&'static str> {
    let count = |app: &App| app.persistent_volumes().len();
    if before.is_some_and(|before| count(before) < count(after)) {
        return Some("another volume");
    }
    let present = before.map(settings_of_0_3).unwrap_or_default();
    let mut wanted = settings_of_0_3(after).into_iter();
    wanted.find(|name| !present.contains(name))
}

fn settings_of_0_3(app: &App) -> Vec<&'static str> {
    let routing = &app.routing;
    let timeouts = [
        routing.response_timeout,
        routing.idle_timeout,
        routing.drain_timeout,
    ];
    let settings = [
        ("minUptimeSeconds", app.rollout.min_uptime.is_some()),
        ("the cluster network", app.network.is_cluster()),
        ("publish", !routing.published.is_empty()),
        (
            "an owner or a mode of a secret file",
            !app.secrets.file_access.is_empty(),
        ),
        ("backup", app.backup.is_some()),
        ("allowFrom", routing.is_open || !routing.allowed.is_empty()),
        ("timeouts", timeouts.iter().any(Option::is_some)),
    ];
    let used = settings.into_iter().filter(|(_, is_used)| *is_used);
    used.map(|(name, _)| name).collect()
}

/// Returns the first setting that the change adds and that releases before 0.2.0 do not support.
fn added_setting(before: Option<&App>, after: &App) -> Option<&'static str> {
    let sizes = |app: &App| (app.cpus, app.mem, app.disk, app.persistent_volumes());
    // Resizing an app with persistent volumes counts as a new setting. An earlier release would
    // kill the task, and the resized task would never fit into the existing reservation.
    if before.is_some_and(|before| before.is_resident() && sizes(before) != sizes(after)) {
        return Some("another size");
    }
    // An app that already has such a setting can still be scaled and updated.
    let present = before.map(App::newest_settings).unwrap_or_default();
    let mut wanted = after.newest_settings().into_iter();
    wanted.find(|name| !present.contains(name))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tepui_core::resources::Scalar;
    use tepui_workload::{Container, PersistentVolume, Volume, VolumeSource};

    #[test]
    fn the_cluster_network_and_routing_need_release_0_3() {
        let before = App::new(PathId::parse("/web").unwrap());
        let check = |name, add: fn(&mut App)| {
            let mut after = before.clone();
            add(&mut after);
            assert_eq!(setting_added_in_0_3(Some(&before), &after), Some(name));
            assert_eq!(setting_added_in_0_3(None, &after), Some(name));
            assert_eq!(setting_added_in_0_3(Some(&after), &after), None);
            assert!(added_setting(Some(&before), &after).is_some());
        };
        check("the cluster network", |app| {
            app.network = tepui_workload::Network::cluster();
        });
        check("publish", |app| {
            app.routing.published.push(tepui_services::Publication {
                listener: tepui_services::Listener::Tcp(5432),
                target: tepui_services::TargetPort::First,
            });
        });
        check("allowFrom", |app| app.routing.is_open = true);
        check("timeouts", |app| {
            app.routing.drain_timeout = Some(std::time::Duration::ZERO);
        });
    }

    #[test]
    fn each_added_setting_and_a_resize_need_the_upgrade() {
        let mut before = App::new(PathId::parse("/db").unwrap());
        before.tty = true;
        let mut after = before.clone();
        after.mem = Scalar::from_units(7);
        assert_eq!(added_setting(Some(&before), &after), None);
        after.rollout.canaries = 1;
        assert_eq!(added_setting(Some(&before), &after), Some("rollout"));
        assert_eq!(setting_added_in_0_3(Some(&before), &after), None);
        after.rollout.min_uptime = Some(std::time::Duration::ZERO);
        assert!(setting_added_in_0_3(Some(&before), &after).is_some());
        let volume = Volume {
            container_path: "data".into(),
            source: VolumeSource::Persistent(PersistentVolume::default()),
            read_only: false,
        };
        before.container = Some(Container {
            volumes: vec![volume],
            ..Container::default()
        });
        after = before.clone();
        after.mem = Scalar::from_units(7);
        assert_eq!(added_setting(Some(&before), &after), Some("another size"));
    }
}
