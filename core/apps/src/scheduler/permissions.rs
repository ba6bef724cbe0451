//! Checks a caller's permissions for an intent.
//!
//! The users, privileges, host paths and secrets of new tasks are left to the driver, because only
//! the runtime can read them from Mesos' messages. See [`Services::affected`].

use super::Services;
use crate::api::{
    Affected, Change, Command, Denial, DeploymentId, Error, ImageUse, Intent, Selection,
};
use crate::definition::{App, PathId};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use tepui_core::access::{Action, ImageName, Launch, Object, Rights};
use tepui_workload::TaskSpec;

/// Fails with `denial` unless `rights` allow its action on its object.
fn require(rights: &Rights, denial: Denial) -> Result<(), Error> {
    let is_allowed = match denial {
        Denial::Hidden(_) => false,
        Denial::Setup => rights.allows(denial.action(), &Object::CLUSTER),
        _ => rights.allows(denial.action(), &Object::app(&denial.object())),
    };
    if is_allowed {
        Ok(())
    } else {
        Err(Error::Denied(denial))
    }
}

/// The permission to change an app that the caller has not named, and must not learn about from
/// the refusal.
fn of_unnamed(rights: &Rights, id: &PathId) -> Denial {
    if rights.allows(Action::ViewApps, &Object::app(&id.guarded_name())) {
        Denial::Update(id.clone())
    } else {
        Denial::Hidden(id.clone())
    }
}

/// The path of a pushed image, if the caller may not use it.
fn denied_repository(used: &ImageUse, rights: &Rights) -> Option<PathId> {
    let id = PathId::parse(ImageName::of(&used.name).cluster_path()?).ok()?;
    let is_denied = require(rights, Denial::Update(id.clone())).is_err();
    is_denied.then_some(id)
}

/// The host names in `labels`, each with the secret of its certificate. Unlike
/// `balancer_labels::PortLabels`, this includes ports with invalid labels, whose previous labels
/// may still be served.
fn hosts(labels: &BTreeMap<String, String>) -> impl Iterator<Item = (String, Option<&str>)> {
    let lists = labels.iter().filter_map(|(key, names)| {
        let index = key.strip_prefix("HAPROXY_")?.strip_suffix("_VHOST")?;
        let secret = labels.get(&format!("HAPROXY_{index}_TLS_SECRET"));
        let secret = secret.map(|name| name.trim_prefix('/'));
        Some((names, secret))
    });
    lists.flat_map(|(names, secret)| {
        let names = names.split([',', ' ']).filter(|name| !name.is_empty());
        names.map(move |name| (name.to_lowercase(), secret))
    })
}

impl Services {
    /// Checks the ids in an intent. This runs first, so that no other error can reveal anything
    /// about other teams' apps.
    pub(super) fn permit_named(&self, intent: &Intent, rights: &Rights) -> Result<(), Error> {
        let mut needed = self.named_permissions(intent, rights)?.into_iter();
        needed.try_for_each(|denial| require(rights, denial))
    }

    /// The permissions that the ids in an intent need, each as the denial for a caller who lacks
    /// it. A driver writes its audit lines from them. [`Denial::Hidden`] is always lacking.
    ///
    /// # Errors
    /// If the intent names a deployment that does not exist.
    pub fn named_permissions(
        &self,
        intent: &Intent,
        rights: &Rights,
    ) -> Result<Vec<Denial>, Error> {
        let mut needed = Vec::new();
        for change in &intent.changes {
            needed.extend(self.named_by_change(change, rights)?);
            // Otherwise the refusal of a missing image would tell which ones another team has.
            for used in change.apps().into_iter().flat_map(App::image_uses) {
                needed.extend(denied_repository(&used, rights).map(Denial::Update));
            }
        }
        if let Some(order) = &intent.release {
            if intent.changes.is_empty() {
                // Let a team with `/shop/%` release jobs in `/shop` before that group exists.
                let as_group = Denial::UpdateGroup(order.project.clone());
                let is_free = self.catalog.app(&order.project).is_none();
                if is_free && require(rights, as_group.clone()).is_ok() {
                    needed.push(as_group);
                } else {
                    needed.push(self.denial_of_project(&order.project));
                }
            }
            // To take an image is to read it, which takes the permission to deploy it.
            if let Some((source, _)) = &order.images_from
                && *source != order.project
            {
                needed.push(self.denial_of_project(source));
            }
            // Several teams can share a project, and a project can have apps outside its path.
            let source = self.image_source(intent).ok().flatten();
            for (used, _) in source.iter().flat_map(|one| &one.images) {
                needed.extend(denied_repository(used, rights).map(|id| of_unnamed(rights, &id)));
            }
        }
        match &intent.command {
            // The plan of a change of volumes begins with its own check.
            None | Some(Command::Volumes(_)) => {}
            Some(Command::Control(id, _) | Command::Cancel(id)) => {
                needed.extend(self.named_by_deployment(id, rights)?);
            }
            Some(Command::ResetDelay(id)) => needed.push(Denial::Kill(id.clone())),
            Some(Command::Setup(_)) => needed.push(Denial::Setup),
        }
        Ok(needed)
    }

    fn named_by_change(&self, change: &Change, rights: &Rights) -> Result<Vec<Denial>, Error> {
        let update = |id: &PathId| Denial::Update(id.clone());
        Ok(match change {
            Change::Apps { apps, .. } => apps.iter().map(|(id, _)| update(id)).collect(),
            Change::DeleteApp(id)
            | Change::Restart(id)
            | Change::KillAndScale(Selection::Task(id, _) | Selection::App { id, .. }) => {
                vec![update(id)]
            }
            Change::KillAndScale(Selection::Tasks(ids)) => {
                // An id in any other format matches no task, so there is nothing to check.
                let apps = ids.iter().filter_map(PathId::of_task);
                apps.map(Denial::Update).collect()
            }
            Change::Group { group, .. } => vec![Denial::UpdateGroup(group.id.clone())],
            Change::ScaleGroup(id, _) | Change::RevertGroup(id, _) | Change::DeleteGroup(id) => {
                vec![Denial::UpdateGroup(id.clone())]
            }
            Change::RestoreRelease(project, number) => match self.releases.get(project, *number) {
                Some(release) if !release.members.is_empty() => {
                    let groups = release.groups.iter();
                    let groups = groups.map(|group| Denial::UpdateGroup(group.id.clone()));
                    let members = release.members.iter();
                    groups
                        .chain(members.map(|(id, _)| of_unnamed(rights, id)))
                        .collect()
                }
                _ => vec![self.denial_of_project(project)],
            },
            Change::Rollback(id) | Change::AutoRevert(id) => {
                self.named_by_deployment(id, rights)?
            }
            Change::Attach { volumes, replace } => {
                // The same holds for the key of a volume.
                let keys = volumes.iter().chain(replace);
                let owners = keys.filter_map(|key| PathId::of_volume(key));
                owners.map(Denial::ManageData).collect()
            }
        })
    }

    fn denial_of_project(&self, project: &PathId) -> Denial {
        if self.catalog.has_group(project) {
            Denial::UpdateGroup(project.clone())
        } else {
            Denial::Update(project.clone())
        }
    }

    fn named_by_deployment(
        &self,
        id: &DeploymentId,
        rights: &Rights,
    ) -> Result<Vec<Denial>, Error> {
        if let Some(release) = self.fetching_for(id) {
            let mut needed = Vec::new();
            for change in self.fetching_changes(release) {
                needed.extend(self.named_by_change(&change, rights)?);
            }
            return Ok(needed);
        }
        let plan = self.deployments.plan(id)?;
        let apps = plan.apps.iter();
        Ok(apps.map(|app| of_unnamed(rights, &app.id)).collect())
    }

    /// Checks the permission for one thing that a change or a procedure affects, apart from what
    /// its new tasks use.
    ///
    /// # Errors
    /// [`Error::Denied`].
    pub fn permit(&self, affected: &Affected, rights: &Rights) -> Result<(), Error> {
        match affected {
            Affected::App {
                id,
                outlines,
                certificates,
            } => {
                require(rights, of_unnamed(rights, id))?;
                for outline in outlines {
                    self.permit_host_names(id, outline, rights)?;
                }
                // Load balancers do not check whether an app's author may use a certificate.
                for secret in certificates {
                    let launch = Launch {
                        secrets: vec![secret.clone()],
                        ..Launch::default()
                    };
                    if rights.may_launch(&launch).is_err() {
                        return Err(Error::Denied(Denial::Secret(id.clone(), secret.clone())));
                    }
                }
                Ok(())
            }
            Affected::Volume(name) if rights.may_mount(name) => Ok(()),
            Affected::Volume(name) => Err(Error::Denied(Denial::Volume(name.clone()))),
            Affected::Data { id, effect } => {
                require(rights, Denial::Data(id.clone(), String::from(*effect)))
            }
            Affected::Roles => require(rights, Denial::Roles),
        }
    }

    /// Prevents a team from supplying its own certificate for another team's host name. A running
    /// load balancer keeps the first certificate that it saw for each name, but a newly started one
    /// cannot tell which came first.
    fn permit_host_names(&self, id: &PathId, new: &TaskSpec, rights: &Rights) -> Result<(), Error> {
        let labels = new.labels.iter().cloned();
        let labels = BTreeMap::from_iter(labels.filter_map(|one| Some((one.key, one.value?))));
        // Two ports may use different secrets for the same host name.
        let mut secrets: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (host, secret) in hosts(&labels) {
            if let Some(secret) = secret {
                secrets.entry(host).or_default().push(secret);
            }
        }
        // Skip the host names for which this app already has a certificate. Otherwise another team
        // could block updates of this app by claiming the same name later.
        if let Some(stored) = self.stored_app(id) {
            for (host, _) in hosts(&stored.labels).filter(|(_, secret)| secret.is_some()) {
                secrets.remove(&host);
            }
        }
        // Only a new claim is worth a look at all apps.
        if secrets.is_empty() {
            return Ok(());
        }
        for other in self.catalog.apps(&PathId::root()) {
            if rights.allows(Action::UpdateApps, &Object::app(other.app.id.as_str())) {
                continue;
            }
            for (host, secret) in hosts(&other.app.labels) {
                let mut own = secrets.get(&host).into_iter().flatten();
                if own.any(|own| Some(*own) != secret) {
                    return Err(Error::Denied(Denial::Certificate(id.clone(), host)));
                }
            }
        }
        Ok(())
    }
}
