//! The keys that are ignored or refused. Any key that is not listed here is a mistake.

use super::{Context, Draft};
use crate::node::Node;
use crate::remark::Remark;

/// The keys of a service that the other modules read.
const TRANSLATED: &str = "build cap_add cap_drop command configs container_name cpus depends_on \
    deploy entrypoint env_file environment extra_hosts gpus healthcheck hostname image init ipc \
    links mem_limit mem_reservation network_mode networks platform ports pre_start profiles \
    pull_policy read_only restart scale secrets security_opt shm_size stop_grace_period \
    stop_signal tmpfs tty ulimits user volumes working_dir";

/// Keys, with the reason why they have no effect.
const IGNORED: [(&str, &str); 9] = [
    ("logging", "`tepui logs` shows the output"),
    (
        "labels label_file annotations",
        "for a domain, use --domain, and for labels, x-tepui",
    ),
    (
        "develop attach stdin_open",
        "it is for a developer's machine",
    ),
    (
        "expose",
        "the project's services reach all ports of each other",
    ),
    (
        "dns dns_search dns_opt domainname",
        "the cluster network resolves names",
    ),
    (
        "mac_address isolation cgroup_parent storage_opt pull_refresh_after",
        "the cluster decides this",
    ),
    (
        "cpu_count cpu_percent cpu_shares cpu_period cpu_quota cpu_rt_runtime cpu_rt_period cpuset",
        "set cpus instead",
    ),
    (
        "blkio_config mem_swappiness memswap_limit oom_kill_disable oom_score_adj pids_limit",
        "the agent's limits apply",
    ),
    ("sysctls", "the kernel's defaults apply"),
];

/// Keys, with the reason and the alternative.
const REFUSED: [(&str, &str); 9] = [
    (
        "privileged devices device_cgroup_rules pid uts userns_mode use_api_socket",
        "gives access to the host or to other containers, which would end the separation of \
         teams. Remove it, or run this program on the host itself",
    ),
    (
        "cgroup",
        "is not supported: each container has its own cgroup. Remove it",
    ),
    (
        "runtime credential_spec",
        "is not supported: Tepui runs Linux containers itself. Remove it",
    ),
    (
        "group_add",
        "is not supported. Add the user to the group in the image, or write `user: USER:GROUP`",
    ),
    (
        "volumes_from",
        "is not supported. List the named volumes in each service",
    ),
    (
        "external_links",
        "is not supported. Reach another project's service as SERVICE.PROJECT, with allowFrom in \
         its x-tepui",
    ),
    (
        "post_start",
        "is not supported. Use a service that depends on this one, with `restart: on-failure`",
    ),
    (
        "pre_stop",
        "is not supported. Handle the stop signal in the program",
    ),
    (
        "provider models",
        "needs a plugin of Docker. Run the dependency as a service with an image",
    ),
];

fn find(table: &[(&str, &'static str)], key: &str) -> Option<&'static str> {
    let row = table
        .iter()
        .find(|(keys, _)| keys.split(' ').any(|one| one == key));
    row.map(|(_, text)| *text)
}

pub(super) fn ignore(node: &Node, why: &str, cx: &mut Context<'_>) {
    if !node.is_unset() {
        cx.note(node, format!("is ignored: {why}"));
    }
}

/// Notes each of `keys` that `node` has.
pub(super) fn ignore_keys(node: &Node, keys: &[&str], why: &str, cx: &mut Context<'_>) {
    for node in keys.iter().filter_map(|key| node.get(key)) {
        ignore(node, why, cx);
    }
}

pub(super) fn ignore_labels(node: &Node, cx: &mut Context<'_>) {
    ignore_keys(node, &["labels"], "only apps have labels", cx);
}

pub(super) fn of_service(draft: &mut Draft, cx: &mut Context<'_>) -> Result<(), Remark> {
    for (key, node) in draft.node.settings()? {
        if let Some(why) = find(&IGNORED, key) {
            ignore(node, why, cx);
        } else if let Some(why) = find(&REFUSED, key) {
            let is_default = node.is_unset() || matches!(node.text(), Ok("private" | "runc"));
            if !is_default {
                cx.refusals.push(node.remark(why));
            }
        } else if !TRANSLATED.split(' ').any(|one| one == key) {
            let tables = IGNORED.iter().chain(&REFUSED).map(|(keys, _)| *keys);
            let known = tables.chain([TRANSLATED]).flat_map(|keys| keys.split(' '));
            cx.refusals.push(node.unknown(key, known));
        }
    }
    Ok(())
}

pub(super) fn of_project(cx: &mut Context<'_>) -> Result<(), Remark> {
    let root = &cx.model.root;
    if let Some(node) = root.get("models") {
        ignore(node, "no service can use a model", cx);
    }
    root.only_keys(&[
        "version", "name", "services", "volumes", "networks", "secrets", "configs", "models",
        "include",
    ])
}
