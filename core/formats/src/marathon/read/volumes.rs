//! Reads the named volumes of groups, and checks the mounts of the request's apps against them.

use super::{Field, backup};
use crate::short;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use tepui_apps::{
    App, GroupUpdate, GroupVolume, PathError, PathId, PodVolumeSource, UNSIZED_MIB, VolumeBackup,
};
use tepui_core::model::NAMED_VOLUMES_MAX;
use tepui_documents::is_for_others;
use tepui_workload::VolumeSource;

const FORM: &str = "write {size: 10Gi}, or nothing for a volume without a size";

/// How many mounts of undeclared volumes are reported. Each needs a search for a similar name.
const UNDECLARED_MAX: usize = 10;

/// What the meaning of a group's definition depends on.
#[derive(Clone, Copy, Debug)]
pub struct GroupContext<'a> {
    /// Whether a group that lists members but no `volumes` has none, as in a file. Otherwise it
    /// keeps its volumes, because clients of Marathon drop that key.
    pub is_complete: bool,
    /// The ids of the cluster's named volumes. If they are unknown, mounts are not checked.
    pub existing: Option<&'a BTreeSet<PathId>>,
}

/// Sets the volumes of `group` and its subgroups. All their other fields were read from `json`.
pub(super) fn apply(json: &Field<'_>, group: &mut GroupUpdate, context: GroupContext<'_>) {
    let mut reader = Reader {
        context,
        declared: BTreeSet::new(),
        undeclared: 0,
    };
    reader.read(json, group);
    reader.check(json, group);
}

struct Reader<'a> {
    context: GroupContext<'a>,
    /// The ids of the volumes in the request.
    declared: BTreeSet<PathId>,
    undeclared: usize,
}

impl Reader<'_> {
    fn read(&mut self, json: &Field<'_>, group: &mut GroupUpdate) {
        let field = json.at("volumes");
        for (name, _) in field.value().as_object().into_iter().flatten() {
            self.declared.extend(group.id.named_volume(name).ok());
        }
        if field.is_missing() {
            let has_members =
                group.apps.is_some() || group.groups.is_some() || group.pods.is_some();
            if self.context.is_complete && has_members {
                group.volumes = Some(Vec::new());
            }
        } else {
            group.volumes = Some(volumes(&field, &group.id));
        }
        let list = json.at("groups");
        for (item, inner) in list.objects().zip(group.groups.iter_mut().flatten()) {
            self.read(&item, inner);
        }
    }

    fn check(&mut self, json: &Field<'_>, group: &GroupUpdate) {
        let list = json.at("apps");
        for (item, app) in list.objects().zip(group.apps.iter().flatten()) {
            self.check_mounts(&item, app);
            self.check_host_paths(&item, app);
        }
        for pod in group.pods.iter().flatten() {
            self.check_pod(json, pod);
        }
        let list = json.at("groups");
        for (item, inner) in list.objects().zip(group.groups.iter().flatten()) {
            self.check(&item, inner);
        }
    }

    fn check_mounts(&mut self, json: &Field<'_>, app: &App) {
        let Some(existing) = self.context.existing else {
            return;
        };
        for mount in app.mounts() {
            let name = &mount.volume;
            if self.undeclared == UNDECLARED_MAX
                || reaches(app, name, &self.declared)
                || reaches(app, name, existing)
            {
                continue;
            }
            self.undeclared += 1;
            let advice = match self.nearest(app, name) {
                Some(meant) => format!("Did you mean {meant}?"),
                None => String::from("Add it to `volumes` of such a group."),
            };
            let id = &app.id;
            field_of_mount(json, name).invalid(format!(
                "no group that contains {id} has the volume {name:.64}. {advice}"
            ));
        }
    }

    /// The name in the request that `app` could mount, and that most resembles `name`.
    fn nearest(&self, app: &App, name: &str) -> Option<&str> {
        let word = format!("{:.64}", last_part(name)).to_ascii_lowercase();
        let all = self.declared.iter().take(NAMED_VOLUMES_MAX);
        let own = all.filter(|id| id.group().is_some_and(|group| group.contains(&app.id)));
        let names = own.map(|id| last_part(id.as_str()));
        let (edits, meant) = names
            .map(|one| (strsim::levenshtein(&word, one), one))
            .min()?;
        (edits <= (word.len() / 3).max(2)).then_some(meant)
    }

    /// A relative `hostPath` is a directory in the sandbox, which must not be taken for a volume.
    fn check_host_paths(&self, json: &Field<'_>, app: &App) {
        let own = app.persistent_volumes();
        for volume in app.container.iter().flat_map(|own| &own.volumes) {
            if let VolumeSource::Host(name) = &volume.source
                && !name.starts_with('/')
                && !own.iter().any(|(path, _)| path == name)
                && reaches(app, name, &self.declared)
            {
                let path = &volume.container_path;
                json.at("container").at("volumes").invalid(format!(
                    "hostPath {name} would be a directory that is deleted with the task. For the \
                     group's volume, write `volumes: [{{volume: {name}, path: {path}}}]`. \
                     Otherwise, choose another name."
                ));
            }
        }
    }

    fn check_pod(&self, json: &Field<'_>, app: &App) {
        for volume in app.pod.iter().flat_map(|pod| &pod.volumes) {
            let name = &volume.name;
            if matches!(volume.source, PodVolumeSource::Ephemeral)
                && reaches(app, name, &self.declared)
            {
                let id = &app.id;
                json.at("pods").invalid(format!(
                    "the volume {name} of {id} would be deleted with its instance, because only \
                     apps and jobs can mount the group's volume. Choose another name."
                ));
            }
        }
    }
}

fn last_part(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

/// Whether `name` means one of `volumes` for `app`.
fn reaches(app: &App, name: &str, volumes: &BTreeSet<PathId>) -> bool {
    if name.starts_with('/') {
        return PathId::of_volume_name(name).is_some_and(|id| volumes.contains(&id));
    }
    let mut groups = core::iter::successors(app.id.parent(), PathId::parent);
    groups.any(|group| {
        group
            .named_volume(name)
            .is_ok_and(|id| volumes.contains(&id))
    })
}

/// The entry of an app that mounts `name`, in the short or the long form.
fn field_of_mount<'a>(app: &Field<'a>, name: &str) -> Field<'a> {
    let long = app.at("container").at("volumes");
    for list in [app.at("volumes"), long] {
        if list.value().is_array()
            && let Some(item) = list.items().find(|item| {
                item.value()["volume"] == name || item.value()["external"]["name"] == name
            })
        {
            return item;
        }
    }
    app.at("volumes")
}

fn volumes(field: &Field<'_>, group: &PathId) -> Vec<GroupVolume> {
    let Some(all) = field.value().as_object() else {
        if !field.is_empty() {
            field.invalid(
                "must be a map of names, as in `volumes: {data: {size: 10Gi}, uploads: {}}`. \
                 Mounts belong in the apps",
            );
        }
        return Vec::new();
    };
    if all.len() > NAMED_VOLUMES_MAX {
        field.invalid(format!("must have at most {NAMED_VOLUMES_MAX} entries"));
        return Vec::new();
    }
    let entries = field.entries();
    entries
        .map(|(name, json)| volume(name, &json, group))
        .collect()
}

fn volume(name: &str, json: &Field<'_>, group: &PathId) -> GroupVolume {
    match group.named_volume(name) {
        Ok(_) => {}
        Err(PathError::Long) => json.invalid("has too long a name"),
        Err(_) => json.invalid(
            "needs a name of lower-case letters and digits, with hyphens or dots between them, \
             such as db-data",
        ),
    }
    let mut volume = GroupVolume {
        name: name.into(),
        ..GroupVolume::default()
    };
    if !json.value().is_object() {
        if !json.is_empty() {
            json.invalid(format!("is invalid: {FORM}"));
        }
        return volume;
    }
    // An ignored key could leave the volume without its backups, or on other storage than intended.
    for (key, field) in json.entries().filter(|(_, field)| !field.is_missing()) {
        match key {
            "size" => volume.size_mib = size(&field),
            "backup" => volume.backup = backup(&field, group),
            "driver" | "driver_opts" => field.invalid(
                "is not supported: a named volume is on the disk of one host. Remove it, or mount \
                 the storage on the hosts, and use {path: /data, host: /mnt/data} in the app",
            ),
            "external" | "name" => field.invalid(
                "is not supported: remove it. To share a volume between groups, define it in a \
                 group that contains both. To bring data in, use `tepui volumes import`",
            ),
            _ if is_for_others(key) => {}
            _ => field.invalid("is unknown: a volume can have size and backup"),
        }
    }
    volume
}

fn size(field: &Field<'_>) -> Option<u64> {
    match short::whole_mib(field.value()) {
        Ok(size) if size > UNSIZED_MIB => return Some(size),
        Ok(_) => field.invalid(format!(
            "must be above {UNSIZED_MIB} MiB. Leave it out for a volume without a size"
        )),
        Err(why) => field.invalid(why.to_string()),
    }
    None
}

fn backup(json: &Field<'_>, group: &PathId) -> Option<VolumeBackup> {
    let policy = backup::policy_with(json, &["app"])?;
    let field = json.at("app");
    let app = field.text().and_then(|text| group.join(text).ok());
    if policy.has_commands() && app.is_none() {
        field.invalid("must name the app in which the command runs, such as db");
    } else if !policy.has_commands() && !field.is_missing() {
        field.invalid("is only used with a command: remove it");
    }
    Some(VolumeBackup { policy, app })
}
