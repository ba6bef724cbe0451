//! Advice for a command that does not exist: one from another tool, or a misspelt one.

use super::NOUNS;
use crate::find::short;

pub(super) const INTERACTIVE_WORK: &str = "For a shell, use `tepui queue submit --time 1h -- sleep \
     infinity`, and then `tepui exec q12 -- bash` with its number.";

/// Words that users know from Docker, Kubernetes, Slurm and Mesos, with what to do instead. A
/// slash joins a command and its subcommand.
pub const FOREIGN_COMMANDS: &[(&str, &str)] = &[
    (
        "apply deploy up upgrade set patch replace annotate rename",
        "`tepui run FILE` deploys or updates what a file defines.",
    ),
    (
        "update edit modify",
        "To change an app or a job, edit its file and use `tepui run FILE`. A submission to the \
         queue cannot be changed: cancel it, and submit it again.",
    ),
    (
        "create add",
        "`tepui run FILE` creates apps and jobs. For other objects, add a noun, as in `tepui \
         secret create NAME`.",
    ),
    (
        "diff validate lint",
        "`tepui run FILE --dry-run` checks a file, and shows what would change.",
    ),
    (
        "delete rm remove",
        "`tepui destroy ID` deletes an app. For other objects, add a noun, as in `tepui secret \
         delete NAME`.",
    ),
    (
        "down compose/down",
        "`tepui destroy --group PROJECT` takes a Compose project down, and keeps its volumes. \
         `tepui volumes wipe ID` deletes one.",
    ),
    (
        "compose",
        "`tepui run compose.yaml` deploys a project, and `--print` only checks it. `tepui apps \
         PROJECT`, `tepui logs PROJECT` and `tepui exec PROJECT/SERVICE -- sh` look into it. \
         `tepui destroy --group PROJECT` takes it down.",
    ),
    (
        "list get show describe inspect",
        "`tepui apps ID` shows an app. For other objects, add a noun, as in `tepui tasks list`.",
    ),
    (
        "ps",
        "`tepui tasks` lists containers, including stopped ones, and `tepui apps` lists services.",
    ),
    (
        "stop",
        "`tepui scale APP 0` stops an app and keeps it, `tepui kill TASK` stops one task, and \
         `tepui abort JOB` stops a run. To stop Tepui on this host: systemctl stop \
         tepui.target, or Ctrl-C where it runs.",
    ),
    (
        "log attach tail",
        "`tepui logs APP --follow` shows the output of an app, a job or a task.",
    ),
    (
        "ssh shell",
        "`tepui exec APP -- sh` opens a shell in a container.",
    ),
    (
        "stats",
        "`tepui tasks TASK` and `tepui top` show what tasks use.",
    ),
    (
        "system prune df",
        "Agents delete unused images and old sandboxes themselves. `tepui volumes` shows the size \
         of volumes, and `tepui status` warns of a full disk.",
    ),
    (
        "unpause",
        "`tepui resume APP` continues a rolling update. Containers cannot be paused.",
    ),
    (
        "info cluster cluster-info health ping sdiag",
        "`tepui status` shows the state of the cluster.",
    ),
    (
        "ui dashboard",
        "`tepui login --link` prints a link to the web UI.",
    ),
    (
        "swarm",
        "`tepui init` creates a cluster, and `tepui join` adds a host to it.",
    ),
    (
        "pull push rmi registry",
        "`tepui images` lists, pushes and removes the cluster's images. Agents pull the `image` \
         of an app themselves.",
    ),
    (
        "build",
        "`tepui run compose.yaml --build` builds the images of a Compose project.",
    ),
    (
        "deploys statefulset statefulsets sts daemonset daemonsets ds rs",
        "These are apps. `tepui apps ID` shows one, `tepui run FILE` creates or updates one, and \
         `tepui destroy ID` deletes one.",
    ),
    (
        "history",
        "`tepui apps ID` lists an app's versions, `tepui queue --all` past submissions, and \
         `tepui events` what has happened.",
    ),
    (
        "undo rollout/undo",
        "`tepui rollback APP` returns to the previous version.",
    ),
    (
        "rollout/restart",
        "`tepui restart APP` replaces all instances, in a rolling update.",
    ),
    (
        "rollout",
        "`tepui apps ID` shows a rolling update and the versions. See also `tepui restart`, \
         `tepui rollback`, `tepui pause` and `tepui resume`.",
    ),
    (
        "autoscale hpa",
        "Add `autoscale` to an app, and deploy it with `tepui run FILE`.",
    ),
    (
        "ingress ingresses routes expose port port-forward svc",
        "Add `publish` to an app. `tepui domains` lists what is published, and `tepui apps ID` \
         shows the address of each instance.",
    ),
    (
        "configmap configmaps configs",
        "`tepui secret set NAME --file PATH` stores a configuration file.",
    ),
    (
        "config",
        "`tepui context` switches between clusters, `tepui secret` stores configuration files, \
         and `tepui run FILE --dry-run` checks a definition. A host's settings are in its \
         node.toml.",
    ),
    (
        "namespace namespaces ns",
        "An ID such as /shop/web puts an app into a group. `tepui apps /shop` lists it.",
    ),
    ("pv pvc", "`tepui volumes` lists persistent volumes."),
    (
        "cordon taint",
        "`tepui deactivate AGENT` keeps new tasks off a host.",
    ),
    (
        "uncordon undrain",
        "`tepui reactivate AGENT` lets a host take tasks again.",
    ),
    (
        "label",
        "Set an app's `labels` in its file, and a host's `attributes` in its node.toml. `tepui \
         apps --label KEY=VALUE` and `tepui agents --attribute NAME=VALUE` find them.",
    ),
    (
        "auth can-i",
        "`tepui whoami` shows your permissions, and `tepui who-can ACTION` those of others.",
    ),
    (
        "explain",
        "`tepui why NAME` explains what waits or fails, and `tepui schema` lists the fields.",
    ),
    (
        "wait",
        "`tepui run FILE` waits for its apps, `tepui queue wait ID` for a submission, and `tepui \
         tasks --until CONDITION` for tasks.",
    ),
    (
        "sbatch submit qsub",
        "`tepui queue submit SCRIPT` submits batch work.",
    ),
    (
        "srun",
        "`tepui run -- COMMAND` runs a command now, and `tepui queue submit --wait -- COMMAND` \
         waits for its turn.",
    ),
    ("salloc", INTERACTIVE_WORK),
    ("squeue qstat", "`tepui queue` lists the submissions."),
    (
        "sacct acct",
        "`tepui queue --all` includes the finished submissions.",
    ),
    (
        "sshare share sprio sreport usage fairshare accounting priority",
        "`tepui queue --usage` shows what each user has used, which decides the order.",
    ),
    (
        "sacctmgr account accounts qos limits",
        "`tepui principal` manages users, and `tepui quota` limits roles. The queue has no \
         accounts.",
    ),
    (
        "reservation reservations reserve",
        "There are no advance reservations. See `tepui maintenance` for downtime, and `tepui \
         quota` for guarantees.",
    ),
    (
        "requeue retry",
        "`tepui queue retry ID` runs failed or cancelled members again.",
    ),
    (
        "hold suspend",
        "To postpone queued work, use `tepui queue cancel ID`, and later `tepui queue retry \
         ID`. `tepui disable JOB` pauses a schedule.",
    ),
    (
        "scancel cancel qdel",
        "`tepui queue cancel ID` cancels a submission.",
    ),
    (
        "scontrol sstat seff",
        "`tepui queue show ID` shows a submission, and `tepui agents NAME` a host.",
    ),
    (
        "sinfo partitions partition gpus",
        "`tepui agents` lists the hosts and their free resources.",
    ),
    (
        "restore undelete",
        "`tepui volumes restore` restores a backup, and `tepui volumes undelete` recovers a \
         volume.",
    ),
    (
        "slave",
        "`tepui agent` runs an agent, and `tepui agents` lists them.",
    ),
    ("marathon", "`tepui service` runs the scheduler for apps."),
    ("chronos", "`tepui cron` runs the scheduler for jobs."),
];

/// The error for `words`, whose first is none of `commands`.
pub fn unknown<'a>(words: &[&str], commands: impl Iterator<Item = &'a str>) -> String {
    let first = words.first().copied().unwrap_or_default();
    let advice_for = |word: &str| {
        let mut all = FOREIGN_COMMANDS.iter();
        let found = all.find(|(names, _)| names.split(' ').any(|name| name == word));
        found.map(|(_, advice)| String::from(*advice))
    };
    // In `get ingress`, the noun says more than the verb.
    let of_noun = super::verb(first).and_then(|_| match *words.get(1)? {
        "deploy" => advice_for("deploys"),
        noun => advice_for(noun),
    });
    let typed = match of_noun {
        Some(_) => words.join(" "),
        None => first.to_owned(),
    };
    let advice = advice_for(&words.join("/")).or(of_noun);
    let advice = advice.or_else(|| advice_for(first));
    let advice = advice.unwrap_or_else(|| match nearest(first, commands) {
        Some(name) => format!("Did you mean `tepui {name}`?"),
        None => String::from("`tepui help --all` lists all commands."),
    });
    format!("there is no command '{}'. {advice}", short(&typed))
}

/// The command that begins with `word`, or differs from it by a slip of the fingers. A looser match
/// would suggest unrelated commands, some of which are destructive.
fn nearest<'a>(word: &str, commands: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let most = if word.len() < 8 { 1 } else { 2 };
    let mut names = Vec::from_iter(commands);
    names.extend(NOUNS.iter().flat_map(|noun| noun.names));
    let begun = names.iter().filter(|name| name.starts_with(word));
    if let Some(name) = begun.min_by_key(|name| name.len())
        && word.len() > 3
    {
        return Some(name);
    }
    let distance = |name: &&str| strsim::osa_distance(word, name);
    let nearest = names.into_iter().min_by_key(distance)?;
    (distance(&nearest) <= most).then_some(nearest)
}

#[test]
fn only_close_commands_are_suggested() {
    let advice = |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        unknown(&words, ["status", "rescind"].into_iter())
    };
    assert!(advice("stauts").ends_with("Did you mean `tepui status`?"));
    assert!(advice("volums").ends_with("Did you mean `tepui volumes`?"));
    assert!(advice("revision").ends_with("lists all commands."));
    assert!(advice("get ingress").contains("`tepui domains`"));
    assert!(advice("get deploy").contains("`tepui apps ID`"));
    assert!(advice("rollout undo").contains("`tepui rollback APP`"));
    assert!(advice("stat").ends_with("Did you mean `tepui status`?"));
}
