//! Turns mounts into named volumes and sealed files.

mod paths;
mod writers;

pub(super) use writers::stops_first;

use super::mounts::{self, Granted};
use super::{Context, Draft, extension, label};
use crate::budget::VALUE_BYTES;
use crate::files::{below, join};
use crate::node::Node;
use crate::options::MountUse;
use crate::project::{Mount, Source};
use crate::remark::{Remark, excerpt, quoted};
use crate::sealing;
use paths::Decision;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use tepui_core::access::contents::{Entry, Mounted};

#[derive(Default)]
struct Storage {
    /// The group's volumes.
    volumes: Map<String, Value>,
    /// What each of them stands for, with its first mount.
    sources: BTreeMap<String, (Source, Node)>,
    /// The name in the group of each top-level volume, by its name in Docker.
    names: BTreeMap<String, String>,
    /// The paths that some service mounts without `ro`.
    written: BTreeSet<String>,
}

/// The sealed files of one service, by their targets.
type Uploads = BTreeMap<String, (Mounted, Node)>;

/// Gives the apps their mounts, and returns the group's volumes.
pub(super) fn apply(drafts: &mut [Draft], cx: &mut Context<'_>) -> Value {
    let mut storage = Storage::default();
    let mut entries = Vec::new();
    for draft in drafts.iter_mut() {
        let read = mounts::volumes(&draft.node, cx);
        let own = cx.check(read).unwrap_or_default();
        draft.facts.mounts = own.iter().map(|(mount, _)| mount.clone()).collect();
        for (mount, _) in &own {
            if let (Source::Path(path), false) = (&mount.source, mount.read_only) {
                storage.written.insert(path.clone());
            }
        }
        entries.push(own);
    }
    for (draft, own) in drafts.iter_mut().zip(&entries) {
        let mut uploads = Uploads::new();
        let mut skipped = Vec::new();
        for (mount, node) in own {
            // Such a volume only uncovers the image's files below a mounted source directory.
            if mount.source == Source::Anonymous
                && skipped
                    .iter()
                    .any(|top: &&String| below(top, &mount.target).is_some())
            {
                continue;
            }
            let added = storage.add(mount, node, draft, &mut uploads, cx);
            if cx.check(added) == Some(false) {
                skipped.push(&mount.target);
            }
        }
        let granted = add_granted(draft, &mut uploads, cx);
        cx.check(granted);
        let finished = finish(draft, uploads, cx);
        cx.check(finished);
    }
    storage.check_nesting(cx);
    for choice in &cx.options.mounts {
        let is_meant = |mount: &Mount| match &mount.source {
            Source::Volume(name) => *name == choice.source,
            Source::Path(path) => {
                *path == join(&cx.scope.root, &cx.options.with_home(&choice.source))
            }
            _ => false,
        };
        if !entries.iter().flatten().any(|(mount, _)| is_meant(mount)) {
            let refusal = cx.whole().remark(format!(
                "no service mounts {}: correct --mount",
                excerpt(&choice.source)
            ));
            cx.refusals.push(refusal);
        }
    }
    // Jobs always write beside the apps, and have no rolling update.
    let app_count = super::app_count(drafts);
    writers::apply(&mut drafts[..app_count], cx);
    Value::Object(storage.volumes)
}

impl Storage {
    /// Translates one mount. Returns false if it is left out.
    fn add(
        &mut self,
        mount: &Mount,
        node: &Node,
        draft: &mut Draft,
        uploads: &mut Uploads,
        cx: &mut Context<'_>,
    ) -> Result<bool, Remark> {
        let mut source = mount.source.clone();
        let name = match &mount.source {
            Source::Memory => {
                draft.push("tmpfs", json!(mounts::memory(mount, node)?), node);
                return Ok(true);
            }
            // Each run starts without the data of the last one, as with `docker compose run`.
            Source::Anonymous if draft.job.is_some() && draft.app["readOnly"] != true => {
                return Ok(false);
            }
            Source::Anonymous if draft.app["instances"].as_u64() > Some(1) => {
                return Err(node.remark(
                    "would be shared by all replicas. Name the volume to accept that, or use tmpfs",
                ));
            }
            Source::Anonymous => label(&format!("{} {}", draft.id, mount.target)),
            Source::Volume(key) => {
                let (name, in_docker) = self.declare(key, node, cx)?;
                source = Source::Volume(in_docker);
                name
            }
            Source::Path(path) => {
                let has_writer = self.written.contains(path);
                match paths::decide(
                    &paths::Use {
                        path,
                        mount,
                        node,
                        draft,
                        has_writer,
                    },
                    cx,
                )? {
                    Decision::Chosen(MountUse::Volume) => {
                        paths::volume_name(cx.scope, path, cx.options)
                    }
                    Decision::Chosen(MountUse::Skip) => return Ok(false),
                    Decision::Chosen(chosen) => {
                        uploads.insert(
                            mount.target.clone(),
                            (upload(path, chosen, node, cx)?, node.clone()),
                        );
                        return Ok(true);
                    }
                    Decision::OfHost => {
                        let entry = json!({
                            "path": mount.target, "host": path, "readOnly": mount.read_only,
                        });
                        draft.push("volumes", entry, node);
                        return Ok(true);
                    }
                }
            }
        };
        let (known, _) = self
            .sources
            .entry(name.clone())
            .or_insert_with(|| (source.clone(), node.clone()));
        if *known != source {
            return Err(node.remark(format!(
                "would share the volume {name} with another source: rename one of them"
            )));
        }
        self.volumes.entry(name.clone()).or_insert(json!({}));
        let mut entry = json!({ "volume": name, "path": mount.target });
        if mount.read_only {
            entry["readOnly"] = json!(true);
        }
        draft.push("volumes", entry, node);
        Ok(true)
    }

    /// Defines the top-level volume `key`. Returns its name in the group, and its name in Docker.
    fn declare(
        &mut self,
        key: &str,
        mount: &Node,
        cx: &mut Context<'_>,
    ) -> Result<(String, String), Remark> {
        let declared = cx.model.root.declared("volumes", key);
        let volume = declared.ok_or_else(|| {
            mount.remark(format!(
                "the top-level volumes have no {}. Add it there, or begin a path with ./",
                excerpt(key)
            ))
        })?;
        cx.budget.spend_on(volume)?;
        volume.only_keys(&["driver", "driver_opts", "external", "name", "labels"])?;
        super::keys::ignore_labels(volume, cx);
        let has_driver = |node: &&Node| !node.is_unset() && node.text() != Ok("local");
        if let Some(node) = ["driver", "driver_opts"]
            .iter()
            .filter_map(|key| volume.get(key))
            .find(has_driver)
        {
            return Err(node.remark(
                "is not supported, and ignoring it would put the data on another disk. Remove it \
                 for a volume with backups, or mount the storage on a host and pin the service",
            ));
        }
        let external = volume.get("external").filter(|node| !node.is_unset());
        let older = external.map_or(Ok(None), |node| node.text_of("name"))?;
        // As in Docker, the data follows `name` if the key changes.
        let given = volume.text_of("name")?.or(older).unwrap_or(key);
        let name = label(given);
        let is_confirmed = cx
            .options
            .mounts
            .iter()
            .any(|one| one.source == key && one.chosen == MountUse::Volume);
        if let Some(node) = external
            && !is_confirmed
            && !cx.deployed.volumes.contains(&name)
        {
            cx.ask(node.remark(format!(
                "there is no volume {}/{name} yet. Create an empty one with `--mount \
                 {}=volume`, and fill it with `tepui volumes import`",
                cx.model.id,
                quoted(key)
            )));
        }
        // A name that starts with the project's own is not meant to be shared.
        if let Some(node) = volume.get("name").filter(|node| !node.is_unset())
            && external.is_none()
            && !name.starts_with(&format!("{}-", &cx.model.id[1..]))
        {
            let id = &cx.model.id;
            let why = format!(
                "is not shared, unlike in Docker: the volume is {id}/{name}, and another project \
                 with this name gets its own. To share it, put the services into one project"
            );
            cx.note(node, why);
        }
        let in_docker = cx.model.docker_name(key, volume)?;
        let known = self.names.entry(in_docker.clone()).or_insert(name.clone());
        if *known != name {
            return Err(mount.remark(format!(
                "is one volume with {} in Docker, but would be another one here. Mount it by \
                 the same key everywhere",
                excerpt(known)
            )));
        }
        self.volumes
            .insert(name.clone(), extension::of_volume(volume)?);
        Ok((name, in_docker))
    }

    /// Refuses a path inside one that has become a volume, because they would share no files.
    fn check_nesting(&self, cx: &mut Context<'_>) {
        let mut volumes = BTreeMap::new();
        for (source, node) in self.sources.values() {
            if let Source::Path(path) = source {
                volumes.insert(format!("{path}/"), node);
            }
        }
        // In this order, the paths inside a directory directly follow it.
        let mut outer: Option<&str> = None;
        for (path, node) in &volumes {
            match outer {
                Some(top) if path.starts_with(top) => {
                    let top = cx.scope.shown(top.trim_suffix('/'));
                    cx.refusals.push(node.remark(format!(
                        "is inside {top}, but would be a separate volume. Mount only {top}, or \
                         only its parts"
                    )));
                }
                _ => outer = Some(path),
            }
        }
    }
}

fn upload(path: &str, chosen: MountUse, node: &Node, cx: &Context<'_>) -> Result<Mounted, Remark> {
    let mut mounted = sealing::read(path, cx.scope).map_err(|why| {
        let shown = cx.scope.shown(path);
        node.remark(format!(
            "{why}. If it is data, add `--mount {}=volume`",
            quoted(&shown)
        ))
    })?;
    match (&mut mounted, chosen) {
        (Mounted::Directory { is_scratch, .. }, MountUse::Scratch) => *is_scratch = true,
        (_, MountUse::Scratch) => {
            return Err(
                node.remark("can be scratch only as a directory: mount the directory around it")
            );
        }
        _ => {}
    }
    Ok(mounted)
}

fn add_granted(
    draft: &mut Draft,
    uploads: &mut Uploads,
    cx: &mut Context<'_>,
) -> Result<(), Remark> {
    let service = draft.node.clone();
    let mut external = BTreeMap::new();
    for kind in ["configs", "secrets"] {
        for item in service.items_of(kind)? {
            let read = mounts::granted(kind, item, draft, cx);
            match cx.check(read) {
                Some((target, Granted::Own(mounted))) => {
                    drop(uploads.insert(target, (mounted, item.clone())));
                }
                Some((target, Granted::External(name, mode, owner))) => {
                    let owner = if owner.is_empty() { "0:0" } else { &owner };
                    let entry = json!({
                        "path": target, "secret": name, "mode": format!("{mode:04o}"),
                        "owner": owner,
                    });
                    external.insert(target, (entry, item));
                }
                None => {}
            }
        }
    }
    for (entry, item) in external.into_values() {
        draft.push("volumes", entry, item);
    }
    Ok(())
}

/// Writes the uploads, with a mount point for each mount inside an uploaded directory.
fn finish(draft: &mut Draft, uploads: Uploads, cx: &mut Context<'_>) -> Result<(), Remark> {
    let mut points = Vec::new();
    for mount in draft.app["volumes"].as_array().into_iter().flatten() {
        points.extend(
            mount["path"]
                .as_str()
                .map(|path| (path.to_owned(), !mount["secret"].is_null())),
        );
    }
    for text in draft.app["tmpfs"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
    {
        points.push((join("/", text.split(':').next().unwrap_or_default()), false));
    }
    let uploaded = uploads.iter();
    points.extend(
        uploaded.map(|(path, (one, _))| (path.clone(), matches!(one, Mounted::File { .. }))),
    );
    for (target, (mut mounted, node)) in uploads {
        if let Mounted::Directory { entries, .. } = &mut mounted {
            for (path, is_file) in &points {
                let Some(inner) = below(&target, path).filter(|rest| !rest.is_empty()) else {
                    continue;
                };
                cx.budget.spend(VALUE_BYTES + inner.len(), &node)?;
                for (end, _) in inner.match_indices('/') {
                    cx.budget.spend(VALUE_BYTES + end, &node)?;
                    entries
                        .entry(inner[..end].into())
                        .or_insert(Entry::Directory);
                }
                let point = if *is_file {
                    Entry::File(Vec::new())
                } else {
                    Entry::Directory
                };
                entries.entry(inner.into()).or_insert(point);
            }
        }
        draft.push("sealedFiles", sealing::write(&target, &mounted), &node);
    }
    if let Some(origin) = draft.node.get("volumes") {
        draft
            .origins
            .insert("/container/volumes".into(), origin.remark(""));
    }
    Ok(())
}
