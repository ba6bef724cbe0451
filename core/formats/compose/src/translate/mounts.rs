//! Reads a service's `volumes`, `secrets` and `configs`.

use super::{Context, Draft};
use crate::files::join;
use crate::node::{Node, Value};
use crate::project::{Mount, Source};
use crate::remark::{Remark, excerpt};
use crate::sealing;
use std::collections::BTreeMap;
use tepui_core::access::contents::Mounted;

/// The entries of `volumes`. Of several with the same target, the last one counts.
pub(super) fn volumes(service: &Node, cx: &mut Context<'_>) -> Result<Vec<(Mount, Node)>, Remark> {
    let mut by_target = BTreeMap::new();
    for item in service.items_of("volumes")? {
        let mount = if item.is_map() {
            long(item, cx)
        } else {
            short(item, cx)
        };
        if let Some(mount) = cx.check(mount) {
            by_target.insert(mount.target.clone(), (mount, item.clone()));
        }
    }
    Ok(by_target.into_values().collect())
}

fn path(item: &Node, text: &str, cx: &Context<'_>) -> Source {
    Source::Path(item.path(&cx.options.with_home(text)))
}

fn short(item: &Node, cx: &mut Context<'_>) -> Result<Mount, Remark> {
    let (source, target, options) = match Vec::from_iter(item.text()?.split(':'))[..] {
        [target] => ("", target, ""),
        [source, target] if !source.is_empty() => (source, target, ""),
        [source, target, options] if !source.is_empty() => (source, target, options),
        _ => ("", "", ""),
    };
    if target.is_empty() {
        return Err(item.remark("must be SOURCE:TARGET[:ro]. Check that its variables are set"));
    }
    let source = match source {
        "" => Source::Anonymous,
        _ if source.starts_with(['.', '/', '~']) => path(item, source, cx),
        name => Source::Volume(name.into()),
    };
    if options.split(',').any(|option| option == "nocopy") {
        cx.note(
            item,
            "nocopy is ignored: a new volume gets the image's files",
        );
    }
    let read_only = options.split(',').any(|option| option == "ro");
    Ok(Mount {
        target: join("/", target),
        source,
        read_only,
    })
}

fn long(item: &Node, cx: &mut Context<'_>) -> Result<Mount, Remark> {
    item.only_keys(&[
        "type",
        "source",
        "target",
        "read_only",
        "bind",
        "volume",
        "tmpfs",
        "consistency",
        "image",
    ])?;
    let options = item.get("volume");
    if let Some(node) = options.and_then(|all| all.get("subpath")) {
        return Err(node.remark("is not supported. Use a volume of its own for that directory"));
    }
    if let Some(node) = options.and_then(|all| all.get("nocopy")) {
        super::keys::ignore(node, "a new volume gets the image's files", cx);
    }
    if let Some(options) = options {
        super::keys::ignore_labels(options, cx);
    }
    let why = "Tepui chooses how it is mounted";
    super::keys::ignore_keys(item, &["consistency", "bind"], why, cx);
    let source = match (item.required("type")?, item.text_of("source")?) {
        ("volume", Some(name)) => Source::Volume(name.into()),
        ("volume", None) => Source::Anonymous,
        ("bind", _) => path(item, item.required("source")?, cx),
        ("tmpfs", _) => Source::Memory,
        _ => {
            return Err(item.remark(
                "must have the type volume, bind or tmpfs. Copy other files into the \
                             image with `build`",
            ));
        }
    };
    Ok(Mount {
        target: join("/", item.required("target")?),
        source,
        read_only: item.flag_of("read_only")?.unwrap_or(false),
    })
}

/// The native `tmpfs` entry for a mount of that type.
pub(super) fn memory(mount: &Mount, item: &Node) -> Result<String, Remark> {
    let mut options = Vec::new();
    if let Some(given) = item.get("tmpfs") {
        options.extend(
            given
                .get("size")
                .map(Node::mib)
                .transpose()?
                .map(|mib| format!("size={mib}m")),
        );
        options.extend(
            given
                .get("mode")
                .map(mode)
                .transpose()?
                .map(|mode| format!("mode={mode:o}")),
        );
    }
    Ok(format!("{}:{}", mount.target, options.join(","))
        .trim_end_matches(':')
        .into())
}

/// Permissions. As in YAML, an unquoted number is octal only if it begins with 0.
fn mode(node: &Node) -> Result<u32, Remark> {
    let text = node.text()?;
    let is_decimal = matches!(node.value, Value::Plain(_)) && !text.starts_with('0');
    let mode = u32::from_str_radix(
        text.trim_start_matches("0o"),
        if is_decimal { 10 } else { 8 },
    );
    mode.ok()
        .filter(|mode| *mode <= 0o7777)
        .ok_or_else(|| node.remark("must be permissions in octal, such as 0440"))
}

/// What an entry of `secrets` or `configs` mounts.
pub(super) enum Granted {
    Own(Mounted),
    /// The cluster's secret with this name, with its mode and its owner.
    External(String, u32, String),
}

/// Reads an entry of the list `kind`, which is `secrets` or `configs`. Returns its target too.
pub(super) fn granted(
    kind: &str,
    item: &Node,
    draft: &Draft,
    cx: &mut Context<'_>,
) -> Result<(String, Granted), Remark> {
    let name = if item.is_map() {
        item.only_keys(&["source", "target", "uid", "gid", "mode"])?;
        item.required("source")?
    } else {
        item.text()?
    };
    let directory = if kind == "secrets" {
        "/run/secrets"
    } else {
        "/"
    };
    let target = join(directory, item.text_of("target")?.unwrap_or(name));
    let chosen_mode = item
        .get("mode")
        .map(mode)
        .transpose()?
        .map(|mode| mode & 0o777);
    let source = cx.model.root.get(kind).and_then(|all| all.get(name));
    let source = source
        .ok_or_else(|| item.remark(format!("the top-level {kind} have no {}", excerpt(name))))?;
    cx.budget.spend_on(source)?;
    let chosen_owner = owner(item, chosen_mode, draft, cx)?;
    cx.budget.spend(chosen_owner.len(), item)?;
    source.only_keys(&[
        "file",
        "content",
        "environment",
        "external",
        "name",
        "labels",
        "driver",
        "driver_opts",
        "template_driver",
    ])?;
    if let Some(node) = ["driver", "template_driver"]
        .iter()
        .find_map(|key| source.get(key))
    {
        return Err(node.remark("is not supported. Write the finished content into a file"));
    }
    super::keys::ignore_labels(source, cx);
    super::keys::ignore_keys(source, &["driver_opts"], "it has no driver", cx);
    if let Some(external) = source.get("external").filter(|node| !node.is_unset()) {
        let name = source
            .text_of("name")?
            .or(external.text_of("name")?)
            .unwrap_or(name);
        let full = format!("{}/{name}", &cx.model.id[1..]);
        cx.note(external, format!("is the cluster's secret {full}"));
        return Ok((
            target,
            Granted::External(full, chosen_mode.unwrap_or(0o444), chosen_owner),
        ));
    }
    let text = |text: &str| Mounted::File {
        bytes: text.into(),
        mode: 0o444,
        owner: String::new(),
    };
    let mut mounted = if let Some(file) = source.get("file") {
        sealing::read(&file.path(file.text()?), cx.scope).map_err(|why| file.remark(why))?
    } else if let Some(variable) = source.get("environment") {
        let value = cx.usage.get(variable, variable.text()?, true);
        let unset = || variable.remark("is not set. Set it in the shell or in .env");
        let value = value.ok_or_else(unset)?;
        cx.budget.spend(value.len(), item)?;
        text(&value)
    } else {
        text(
            source
                .get("content")
                .ok_or_else(|| source.remark("needs file, content, environment or external"))?
                .text()?,
        )
    };
    if let Mounted::File { mode, owner, .. } = &mut mounted {
        *mode = chosen_mode.unwrap_or(*mode);
        *owner = chosen_owner;
    }
    Ok((target, Granted::Own(mounted)))
}

/// The owner of a secret or a config, which is empty for root. Without `uid`, a file that root
/// alone could read belongs to the service's user.
fn owner(
    item: &Node,
    mode: Option<u32>,
    draft: &Draft,
    cx: &mut Context<'_>,
) -> Result<String, Remark> {
    let uid = item.text_of("uid")?;
    let gid = item.text_of("gid")?;
    let readers = if gid.is_some() { 0o044 } else { 0o004 };
    if uid.is_none() && mode.is_some_and(|mode| mode & readers == 0) {
        let user = draft.native("user").or(draft.node.get("user"));
        let user = user.map_or(Ok(""), Node::text)?;
        match (user.split(':').next().unwrap_or_default(), gid) {
            ("", _) => cx.note(
                item,
                "can be read only by root. If the image runs as another user, set `uid` here, or \
                 `user` in the service",
            ),
            ("0" | "root", _) => {}
            (name, Some(gid)) => return Ok(format!("{name}:{gid}")),
            (_, None) => return Ok(user.into()),
        }
    }
    Ok(match (uid, gid) {
        (None, None) => String::new(),
        (uid, gid) => format!("{}:{}", uid.unwrap_or("0"), gid.unwrap_or("0")),
    })
}
