//! Decides whether a mounted path is data or configuration. No guess may discard a write: data
//! becomes a volume, and configuration is read-only.

use super::super::{Context, Draft};
use crate::files::{FileError, FileKind, Scope, below, join};
use crate::node::Node;
use crate::options::{MountUse, Options};
use crate::project::Mount;
use crate::remark::{Remark, quoted};

/// The directories of a host that would give control over it, or show other teams' data.
const OF_SYSTEM: [&str; 16] = [
    "/root",
    "/etc/shadow",
    "/etc/ssh",
    "/etc/tepui",
    "/var/lib/tepui",
    "/var/lib/containerd",
    "/proc",
    "/sys",
    "/dev",
    "/run",
    "/var/run",
    "/boot",
    "/lib",
    "/usr",
    "/var/lib/docker",
    "/var/log",
];

/// What becomes of a mounted path.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Chosen(MountUse),
    /// It is the path of the host to which the service is pinned.
    OfHost,
}

/// One mount of a path.
pub(super) struct Use<'a> {
    pub path: &'a str,
    pub mount: &'a Mount,
    pub node: &'a Node,
    pub draft: &'a Draft,
    /// Whether any service mounts the path without `ro`.
    pub has_writer: bool,
}

/// The name of the volume that stands for a path.
pub(super) fn volume_name(scope: &Scope<'_>, path: &str, options: &Options) -> String {
    let mut shown = scope.shown(path);
    // The name must be the same for every user.
    if let Some(rest) = below(&options.with_home("~"), path).filter(|_| !shown.starts_with('.')) {
        shown = format!("home/{rest}");
    }
    format!("dir-{}", super::super::label(&shown))
        .trim_end_matches('-')
        .into()
}

pub(super) fn decide(mounted: &Use<'_>, cx: &mut Context<'_>) -> Result<Decision, Remark> {
    let Use { path, node, .. } = *mounted;
    let shown = cx.scope.shown(path);
    let is_meant = |source: &str| join(&cx.scope.root, &cx.options.with_home(source)) == path;
    if let Some(choice) = cx
        .options
        .mounts
        .iter()
        .rfind(|choice| is_meant(&choice.source))
    {
        return Ok(Decision::Chosen(choice.chosen));
    }
    let written = node.get("source").unwrap_or(node).text()?;
    let is_of_host = written.starts_with(['/', '~']) && cx.scope.admit(path).is_err();
    let is_pinned = is_of_host && written.starts_with('/') && is_pinned(mounted.draft);
    // The decision is stored as the volume itself, so that every checkout comes to the same one.
    if !is_pinned
        && cx
            .deployed
            .volumes
            .contains(&volume_name(cx.scope, path, cx.options))
    {
        return Ok(Decision::Chosen(MountUse::Volume));
    }
    let outcome = if is_of_host {
        of_host(mounted, is_pinned, cx)?
    } else {
        of_project(mounted, &shown, cx)?
    };
    Ok(outcome.unwrap_or_else(|question| {
        cx.ask(node.remark(question));
        Decision::Chosen(MountUse::Skip)
    }))
}

/// A decision, or the question for the user.
type Outcome = Result<Decision, String>;

fn of_host(mounted: &Use<'_>, is_pinned: bool, cx: &mut Context<'_>) -> Result<Outcome, Remark> {
    let Use { path, node, .. } = *mounted;
    if path.ends_with("docker.sock") || path.ends_with("podman.sock") {
        return Err(node.remark(
            "Docker's socket is root on the host, and would not show Tepui's tasks. Remove this \
             service. Instead of a proxy such as Traefik, use --domain",
        ));
    }
    if matches!(path, "/etc/localtime" | "/etc/timezone") {
        cx.note(node, "is ignored: set the variable TZ for a time zone");
        return Ok(Ok(Decision::Chosen(MountUse::Skip)));
    }
    let is_in_home = node.get("source").unwrap_or(node).text()?.starts_with('~');
    if matches!(path, "/" | "/etc" | "/var" | "/var/lib")
        || (!is_in_home && OF_SYSTEM.iter().any(|top| below(top, path).is_some()))
    {
        return Err(node.remark(
            "is a system directory of the host, which would end the separation of teams. Remove it",
        ));
    }
    if is_pinned {
        return Ok(Ok(Decision::OfHost));
    }
    let word = quoted(path);
    Ok(Err(format!(
        "{path} would be another directory on each host. Add `--mount {word}=volume` for data, or \
         `--allow-path {word}` to upload it from here, or pin the service with \
         `deploy.placement.constraints: [node.hostname == HOST]`"
    )))
}

fn is_pinned(draft: &Draft) -> bool {
    let own = draft.app["constraints"].as_array().into_iter().flatten();
    let mut own = own.map(|one| (one[0].as_str(), one[1].as_str()));
    let native = draft
        .native("constraints")
        .and_then(|list| list.items().ok())
        .unwrap_or_default();
    own.any(|one| one == (Some("hostname"), Some("IS")))
        || native.iter().any(|one| match one.items() {
            Ok([field, operator, _]) => {
                field.text() == Ok("hostname") && matches!(operator.text(), Ok("IS" | "CLUSTER"))
            }
            _ => false,
        })
}

fn of_project(mounted: &Use<'_>, shown: &str, cx: &mut Context<'_>) -> Result<Outcome, Remark> {
    let Use {
        path,
        mount,
        node,
        draft,
        has_writer,
    } = *mounted;
    let word = quoted(shown);
    let kind = cx.scope.kind(path).map_err(|why| node.remark(why))?;
    let is_empty = match kind {
        FileKind::Missing => true,
        FileKind::Directory => match cx.scope.is_empty(path) {
            Ok(is_empty) => is_empty,
            // A database has made its directory private.
            Err(why) => {
                return Ok(Err(format!(
                    "{why}. If it is data, add `--mount {word}=volume`"
                )));
            }
        },
        _ => false,
    };
    if is_empty {
        let uploaded = cx
            .running(draft)
            .and_then(|app| app["sealed"]["paths"].as_array());
        let was_uploaded =
            uploaded.is_some_and(|paths| paths.iter().any(|one| *one == *mount.target));
        let is_file = kind == FileKind::Missing && is_like_file(&mount.target);
        let creates = node
            .get("bind")
            .map_or(Ok(None), |bind| bind.flag_of("create_host_path"))?;
        let must_exist = kind == FileKind::Missing && creates == Some(false);
        if was_uploaded || is_file || must_exist || (!has_writer && kind == FileKind::Missing) {
            return Ok(Err(format!(
                "{shown} is missing or empty, and seems to be configuration. Restore it, or add \
                 `--mount {word}=skip`, or `--mount {word}=volume` if it is data"
            )));
        }
        if has_writer {
            cx.note(
                node,
                format!(
                    "{shown} has no files, so it becomes the volume {}",
                    volume_name(cx.scope, path, cx.options)
                ),
            );
            return Ok(Ok(Decision::Chosen(MountUse::Volume)));
        }
    }
    if let Err(why @ FileError::Outside(_)) = cx.scope.admit(path) {
        return Ok(Err(why.to_string()));
    }
    if kind == FileKind::Directory && !mount.read_only {
        if is_source(path, draft)? {
            return Ok(Err(format!(
                "{shown} is the source of the service's image, mounted over it for development. \
                 Add `--mount {word}=skip` to run the image, or `--mount {word}=files` to \
                 upload it"
            )));
        }
        if cx.scope.has_untracked(path) {
            return Ok(Err(format!(
                "{shown} is writable, and has files that Git does not track. Add `--mount \
                 {word}=volume` if it is data, or `--mount {word}=files` to upload it read-only"
            )));
        }
        cx.note(
            node,
            format!(
                "{shown} is uploaded and read-only. If the service writes to it, add `--mount \
             {word}=volume` to keep those writes, or `--mount {word}=scratch` to discard them"
            ),
        );
    }
    let is_database = [".db", ".sqlite", ".sqlite3", "acme.json"]
        .iter()
        .any(|end| path.ends_with(end));
    if is_database && kind != FileKind::Directory && !mount.read_only {
        return Ok(Err(format!(
            "{shown} seems to be data, but a single file cannot be a volume. Mount the directory \
             around it, or add `--mount {word}=files` to upload it read-only"
        )));
    }
    Ok(Ok(Decision::Chosen(MountUse::Files)))
}

fn is_like_file(target: &str) -> bool {
    let name = target.rsplit('/').next().unwrap_or_default();
    let has_extension = name.rsplit_once('.').is_some_and(|(stem, extension)| {
        !stem.is_empty()
            && extension != "d"
            && extension.starts_with(|c: char| c.is_ascii_alphabetic())
    });
    has_extension
        || name.starts_with(".env")
        || matches!(name, "Caddyfile" | "Corefile" | "crontab")
}

/// Whether `path` is, or contains, the context from which the service is built.
fn is_source(path: &str, draft: &Draft) -> Result<bool, Remark> {
    let Some(build) = draft.node.get("build") else {
        return Ok(false);
    };
    let origin = build.get("context").unwrap_or(build);
    Ok(below(path, &origin.path(build.text_of("context")?.unwrap_or("."))).is_some())
}
