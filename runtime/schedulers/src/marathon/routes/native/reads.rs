//! Answers questions about apps and deployments.

use super::serve;
use crate::marathon::error::Error;
use crate::marathon::request::Embed;
use crate::marathon::routes::call::{Call, aside, existing};
use crate::marathon::routes::named::volume_id;
use crate::marathon::routes::snapshot::{self, Deployments, Filter, OneApp, Page, Wanted};
use crate::marathon::routes::{domains, operations, usage, volumes};
use crate::marathon::write::silent::SilentAgents;
use crate::marathon::write::status::{self, Context};
use crate::marathon::write::{self, task};
use axum::response::Response;
use std::collections::BTreeSet;
use std::sync::Arc;
use tepui_api::schedulers::definitions::{
    self, ListDefinitions, ListedDefinitions, ShowDefinition,
};
use tepui_api::schedulers::protocol::Question;
use tepui_api::schedulers::releases::ListReleases;
use tepui_api::schedulers::secrets::{ListSecretUses, SecretUse, SecretUses, UserKind};
use tepui_api::schedulers::usage::{ShowUsage, ShowVolumeUsage};
use tepui_api::schedulers::volumes::Volumes;
use tepui_api::schedulers::{
    App, AppDetail, AppPage, Check, Deployment, Failure, GroupDetail, Instance, ListApps,
    ListDeployments, ListedApps, ListedDefinition, ListedDeployments, Member, Notices, Published,
    ShowApp, ShowAppPage, ShowGroup, ShowNotices, versions,
};
use tepui_apps::{AppView, Definition, DeploymentId, PathId, Services, Task, Version};
use tepui_core::access::{Action, Object};
use tepui_usage_history::AppUsage;

/// The number of an app's newest versions that are compared.
const COMPARED_MAX: usize = 8;

/// Answers the question with this name, if it belongs here.
pub async fn answer(call: &Call, name: &str) -> Result<Option<Response>, Error> {
    let response = match name {
        ListApps::NAME => serve(call, list_apps).await,
        ShowApp::NAME => serve(call, show_app).await,
        ShowAppPage::NAME => serve(call, show_app_page).await,
        ShowNotices::NAME => serve(call, show_notices).await,
        ShowGroup::NAME => serve(call, show_group).await,
        ListReleases::NAME => serve(call, super::releases::list).await,
        ListDeployments::NAME => serve(call, list_deployments).await,
        ListDefinitions::NAME => serve(call, list_definitions).await,
        ShowDefinition::NAME => serve(call, show_definition).await,
        ShowUsage::NAME => serve(call, show_usage).await,
        ShowVolumeUsage::NAME => serve(call, show_volume_usage).await,
        ListSecretUses::NAME => serve(call, list_secret_uses).await,
        _ => return Ok(None),
    };
    response.map(Some)
}

/// The facts that the views need, and with them pods among the apps.
fn embed() -> Embed {
    Embed {
        tepui: true,
        ..Embed::default()
    }
}

/// All apps that the caller may see.
fn all_apps() -> Wanted {
    Wanted {
        group: PathId::root(),
        filter: Filter::default(),
        embed: embed(),
        status: None,
        offset: 0,
        limit: usize::MAX,
        silent: SilentAgents::new(Vec::new()),
    }
}

/// Parses the id of an app, if the caller may view it.
fn viewed(call: &Call, id: &str) -> Result<PathId, Error> {
    let id = existing("App", id)?;
    call.require(Action::ViewApps, &id)?;
    Ok(id)
}

fn app(context: &Context, view: &AppView) -> App {
    let own = &view.definition.app;
    App {
        id: own.id.to_string(),
        instances: view.instances,
        cpus: own.cpus.to_f64(),
        mem: own.mem.to_f64(),
        version: view.definition.version.to_string(),
        running: view.counts.running as u32,
        healthy: view.counts.healthy as u32,
        unhealthy: view.counts.unhealthy as u32,
        progress: context.progress(view),
    }
}

fn instance(one: &Task) -> Instance {
    let checks = task::health_results(one).iter().map(|health| Check {
        alive: health.alive == Some(true),
        last_failure_cause: health.last_failure_cause.clone(),
    });
    Instance {
        id: one.id.to_string(),
        host: one.agent.hostname.clone(),
        state: one.state().name().into(),
        staged_at: one.staged_at.into(),
        version: one.definition.version.to_string(),
        checks: checks.collect(),
        service: task::service(one),
    }
}

fn failure(last: &tepui_apps::Failure) -> Failure {
    Failure {
        task_id: last.task_id.to_string(),
        host: last.host.clone(),
        state: last.state.name().into(),
        message: last.message.clone(),
        at: last.at.into(),
    }
}

/// The addresses at which load balancers serve an app.
fn urls(domains: &[Published], id: &str) -> Vec<String> {
    let own = domains.iter().filter(|one| one.app == id && one.served);
    own.map(Published::url).collect()
}

async fn list_apps(call: &Call, question: ListApps) -> Result<ListedApps, Error> {
    let wanted = Wanted {
        filter: Filter::new(&question.name, None, &question.label)?,
        status: Some(question.status).filter(|words| !words.is_empty()),
        offset: question.offset,
        limit: question.limit,
        silent: SilentAgents::new(question.silent_agents),
        ..all_apps()
    };
    let list = |page: Page| ListedApps {
        apps: Vec::from_iter(page.apps.iter().map(|view| app(&page.context, view))),
        total: page.total,
        report: page.report,
        ..ListedApps::default()
    };
    let mut listed = snapshot::page(call, wanted, list).await?;
    let extras = question.extras;
    if extras.balancers && call.caller.may(Action::ViewApps, &Object::CLUSTER) {
        listed.balancers = Some(call.read(|services, _| services.balancers().len()).await?);
    }
    if extras.volumes {
        listed.volumes = Some(volumes::listed(call).await?);
    }
    if extras.operations {
        listed.operations = operations::rows(call).await?;
    }
    Ok(listed)
}

/// Everything about one app that the scheduler's loop has. It is read in one step, so a client that
/// finds the deployment ended also finds its outcome.
struct Facts {
    app: OneApp,
    deployments: Option<Deployments>,
    fetching: Option<String>,
    versions: Vec<Version>,
    history: tepui_apps::AppHistory,
    /// The newest definitions, newest first. Empty unless the question asks for their changes.
    compared: Vec<Arc<Definition>>,
}

impl Facts {
    fn view(&self) -> AppDetail {
        let OneApp { context, view } = &self.app;
        let own = &view.definition.app;
        let mut deployments = self.deployments.iter().flat_map(Deployments::iter);
        let pairs = self.compared.array_windows();
        let changes = pairs.map(|[new, old]| versions::between(old, new));
        let network_name = || Vec::from_iter(own.id.parts().rev()).join(".");
        AppDetail {
            app: app(context, view),
            instances: view.tasks.values().map(|one| instance(one)).collect(),
            instance_count: view.tasks.len(),
            last_failure: view.last_failure.as_deref().map(failure),
            deployment: deployments
                .next()
                .map(|(one, apps)| Deployment::of(one, apps)),
            versions: self.versions.iter().map(Version::to_string).collect(),
            never_served: self
                .history
                .never_ready
                .iter()
                .map(Version::to_string)
                .collect(),
            changes: changes.collect(),
            rollback_to: self.history.rollback_to.as_ref().map(Version::to_string),
            definition: definitions::written(&view.definition),
            digests: own.pins.clone(),
            fetching: self.fetching.clone(),
            network_name: own.network.is_cluster().then(network_name),
            ..AppDetail::default()
        }
    }
}

async fn show_app(call: &Call, question: ShowApp) -> Result<AppDetail, Error> {
    let id = viewed(call, &question.id)?;
    let is_complete = question.is_complete;
    let caller = call.caller.clone();
    let unchecked = Arc::clone(&call.api.unchecked);
    let read = call.read(move |services, now| {
        let app = OneApp::read(services, now, &id, embed(), &unchecked)?;
        let running = |own| Deployments::read(services, now, &caller, embed(), Some(own));
        let versions = services.app_versions(&id).unwrap_or_default();
        let mut compared = Vec::new();
        if is_complete {
            let newest = versions.iter().take(COMPARED_MAX);
            compared.extend(newest.map_while(|version| services.app_at(&id, *version).ok()));
        }
        let mut fetching = services.fetching_releases();
        let fetching = fetching.find(|(_, apps)| apps.contains(&id));
        Ok::<_, Error>(Facts {
            fetching: fetching.map(|(release, _)| release.deployment.to_string()),
            deployments: app.view.deployment.as_ref().map(running),
            history: services.app_history(now, &id).unwrap_or_default(),
            app,
            versions,
            compared,
        })
    });
    let mut facts = read.await??;
    let own = Arc::clone(&facts.app.view.definition.app);
    let measured = call.api.volumes.latest();
    let silent = SilentAgents::new(question.silent_agents);
    let size = facts.app.size() + facts.deployments.as_ref().map_or(0, Deployments::size);
    let build = move || {
        facts.app.observe(&measured, &silent);
        facts.view()
    };
    let mut view = aside(size, build).await?;
    if is_complete && !own.routing.published.is_empty() {
        view.urls = urls(&domains::all(call).await?, own.id.as_str());
    }
    // An app can have replaced or lost volumes that its definition no longer mentions.
    if is_complete {
        let mounted = BTreeSet::from_iter(own.mounts().iter().map(|mount| &*mount.volume));
        let mut all = Volumes::from(volumes::listed(call).await?);
        view.named_volumes = all.take_named(&|name| mounted.contains(name));
        view.volumes = all.of_app(own.id.as_str());
    }
    view.bound();
    Ok(view)
}

async fn show_app_page(call: &Call, question: ShowAppPage) -> Result<AppPage, Error> {
    let view = show_app(call, question.app).await?;
    Ok(AppPage {
        // The rest of the page is useful without the graphs.
        usage: usage::of_app(call, &view.app.id, question.range).await.ok(),
        operations: operations::rows(call).await?,
        view,
    })
}

async fn show_notices(call: &Call, question: ShowNotices) -> Result<Notices, Error> {
    let id = viewed(call, &question.id)?;
    let read = move |services: &Services, _| match services.app(&id) {
        Some(view) => Ok(status::notices(&view)),
        None => Err(Error::unknown("App", &id)),
    };
    call.read(read).await?
}

async fn show_group(call: &Call, question: ShowGroup) -> Result<GroupDetail, Error> {
    let id = existing("Group", &question.id)?;
    let prefix = format!("{}/", id.as_str().trim_end_matches('/'));
    let domains = domains::all(call).await?;
    // A removed group can still have unused volumes, so the group itself need not exist.
    let wanted = Wanted {
        filter: Filter::below(&prefix),
        limit: GroupDetail::MEMBERS_MAX,
        silent: SilentAgents::new(question.silent_agents),
        ..all_apps()
    };
    let group = move |page: Page| {
        let members = page
            .apps
            .iter()
            .map(|view| member(&page.context, view, &domains));
        GroupDetail {
            members: members.collect(),
            more: page.total > page.apps.len(),
            ..GroupDetail::default()
        }
    };
    let mut view = snapshot::page(call, wanted, group).await?;
    view.named_volumes = Volumes::from(volumes::listed(call).await?).named;
    (view.named_volumes).retain(|one| one.current && one.name.starts_with(&prefix));
    if view.members.is_empty() && view.named_volumes.is_empty() {
        return Err(Error::unknown("Group", id));
    }
    Ok(view)
}

fn member(context: &Context, view: &AppView, domains: &[Published]) -> Member {
    let mut definition = definitions::written(&view.definition);
    if let Some(serde_json::Value::Object(sealed)) = definition.get_mut("sealed") {
        sealed.remove("data");
    }
    Member {
        app: app(context, view),
        urls: urls(domains, view.definition.app.id.as_str()),
        definition,
    }
}

async fn list_deployments(
    call: &Call,
    question: ListDeployments,
) -> Result<ListedDeployments, Error> {
    let only = match &*question.id {
        "" => None,
        id => Some(DeploymentId::new(id)),
    };
    let caller = call.caller.clone();
    let read = call.read(move |services, now| {
        let fetching = super::releases::fetching(services, &caller, &question.id);
        let all = Deployments::read(services, now, &caller, embed(), only.as_ref());
        (all, fetching)
    });
    let (all, fetching) = read.await?;
    aside(all.size(), move || {
        let running = all.iter().map(|(view, apps)| Deployment::of(view, apps));
        let mut listed = ListedDeployments::first_of(running);
        listed.total += fetching.len();
        listed.items.extend(fetching);
        listed
    })
    .await
}

async fn list_definitions(
    call: &Call,
    question: ListDefinitions,
) -> Result<ListedDefinitions, Error> {
    let wanted = Wanted {
        offset: question.offset,
        limit: question.limit,
        ..all_apps()
    };
    snapshot::page(call, wanted, |page| {
        // A rehearsal starts from the current number of instances of an autoscaled app.
        let items = page.apps.iter().map(|view| {
            let additions = write::object(|json| page.context.additions(json, view));
            ListedDefinition {
                definition: definitions::written_as_app(&view.definition, view.instances),
                progress: serde_json::from_slice(&additions).ok(),
            }
        });
        ListedDefinitions {
            items: items.collect(),
            total: page.total,
        }
    })
    .await
}

async fn show_definition(
    call: &Call,
    question: ShowDefinition,
) -> Result<<ShowDefinition as Question>::Answer, Error> {
    let id = viewed(call, &question.id)?;
    let read = call.read(move |services, _| {
        if question.version.is_empty() {
            let current = services.app(&id).map(|view| view.definition);
            return current.ok_or_else(|| Error::unknown("App", &id));
        }
        let version = snapshot::find_version(services, &id, &question.version)?;
        Ok(services.app_at(&id, version)?)
    });
    let definition = read.await??;
    let serde_json::Value::Object(keys) = definitions::written(&definition) else {
        unreachable!("a definition is an object");
    };
    Ok(keys)
}

async fn show_usage(call: &Call, question: ShowUsage) -> Result<AppUsage, Error> {
    usage::of_app(call, &question.id, question.range).await
}

async fn show_volume_usage(call: &Call, question: ShowVolumeUsage) -> Result<Vec<AppUsage>, Error> {
    let most = ShowVolumeUsage::NAMES_MAX;
    if question.names.len() > most {
        let text = format!("Ask for the usage of at most {most} volumes at a time.");
        return Err(Error::bad_request(text));
    }
    let ids = question.names.iter().map(|name| volume_id(name));
    let ids = ids.collect::<Result<Vec<PathId>, Error>>()?;
    usage::of_volumes(call, &ids, question.range).await
}

async fn list_secret_uses(call: &Call, _: ListSecretUses) -> Result<SecretUses, Error> {
    snapshot::page(call, all_apps(), |page| {
        let of_app = |view: &AppView| {
            let progress = page.context.progress(view);
            let name = view.definition.app.id.to_string();
            let plain = progress.secrets.into_iter().map(|secret| (secret, false));
            let certificates = progress.certificate_secrets.into_iter();
            let all = plain.chain(certificates.map(|secret| (secret, true)));
            all.map(move |(secret, is_certificate)| SecretUse {
                secret,
                kind: UserKind::App,
                name: name.clone(),
                is_certificate,
            })
        };
        page.apps.iter().flat_map(of_app).collect()
    })
    .await
}
