//! The nouns of the command line, and what each verb means for them.

use Meaning::{Elsewhere, Runs};

/// A kind of object.
#[derive(Debug)]
pub struct Noun {
    /// All spellings. The first is the usual one.
    pub names: &'static [&'static str],
    /// The command that the noun runs without a verb.
    pub command: &'static str,
    /// The meanings of `list`, `show`, `create` and `delete`.
    pub verbs: [Meaning; 4],
    /// Further verbs, each with the command that it runs.
    pub others: &'static [(&'static str, &'static str)],
    /// A line for users who know the noun from another tool.
    pub note: Option<&'static str>,
}

/// What a verb means for a noun.
#[derive(Clone, Copy, Debug)]
pub enum Meaning {
    /// The command that gets the remaining arguments. It must not delete or replace more than the
    /// verb says.
    Runs(&'static str),
    /// The verb does not apply. The text says what to do instead.
    Elsewhere(&'static str),
}

const READ_ONLY: Meaning = Elsewhere("This list can only be read.");
const PUBLISH: Meaning = Elsewhere("Edit `publish` in an app, and deploy it: `tepui run FILE`.");
const ROLE: Meaning =
    Elsewhere("A role exists while it is used. For its limits, see `tepui quota --help`.");

const OF_APPS: &[(&str, &str)] = &[
    ("run", "run"),
    ("deploy", "run"),
    ("ps", "tasks"),
    ("logs", "logs"),
    ("exec", "exec"),
    ("why", "why"),
    ("scale", "scale"),
    ("restart", "restart"),
    ("rollback", "rollback"),
    ("promote", "promote"),
    ("pause", "pause"),
    ("resume", "resume"),
];

const OF_AGENTS: &[(&str, &str)] = &[
    ("drain", "drain"),
    ("deactivate", "deactivate"),
    ("reactivate", "reactivate"),
    ("cordon", "deactivate"),
    ("uncordon", "reactivate"),
];

const PLAIN: Noun = Noun {
    names: &[],
    command: "",
    verbs: [READ_ONLY; 4],
    others: &[],
    note: None,
};

/// All nouns.
pub const NOUNS: &[Noun] = &[
    Noun {
        names: &["apps", "app", "services", "service"],
        command: "apps",
        verbs: [
            Runs("apps"),
            Runs("apps"),
            Runs("run --only-new"),
            Runs("destroy --keep-data"),
        ],
        others: OF_APPS,
        ..PLAIN
    },
    Noun {
        names: &["pods", "pod"],
        command: "apps",
        verbs: [
            Runs("apps"),
            Runs("apps"),
            Runs("run --only-new"),
            Runs("destroy --keep-data"),
        ],
        others: OF_APPS,
        note: Some("`tepui tasks` lists the containers. This command covers apps and pods."),
    },
    Noun {
        names: &["deployments", "deployment"],
        command: "apps",
        verbs: [
            Runs("apps"),
            Runs("apps"),
            Elsewhere("`tepui run FILE` creates or updates an app."),
            Elsewhere("`tepui rollback APP` undoes an update. `tepui destroy APP` deletes an app."),
        ],
        ..PLAIN
    },
    Noun {
        names: &["releases"],
        command: "releases",
        verbs: [
            Runs("releases"),
            Runs("releases"),
            Elsewhere("`tepui run FILE` makes a release."),
            Elsewhere("`tepui rollback PROJECT` returns to an earlier release."),
        ],
        ..PLAIN
    },
    Noun {
        names: &["groups", "group", "projects", "project", "stacks", "stack"],
        command: "apps",
        verbs: [
            Runs("apps"),
            Runs("apps"),
            Runs("run --only-new"),
            Runs("destroy --group --keep-data"),
        ],
        others: &[("deploy", "run"), ("logs", "logs")],
        ..PLAIN
    },
    Noun {
        names: &["jobs", "job", "cronjobs", "cronjob", "cron"],
        command: "jobs",
        verbs: [
            Runs("jobs"),
            Runs("jobs"),
            Runs("run --only-new"),
            Runs("destroy --job"),
        ],
        others: &[
            ("run", "run --job"),
            ("logs", "logs"),
            ("enable", "enable"),
            ("disable", "disable"),
            ("abort", "abort"),
            ("release", "release"),
            ("why", "why"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["queue", "queues", "submissions", "submission"],
        command: "queue",
        verbs: [
            Runs("queue list"),
            Runs("queue show"),
            Runs("queue submit"),
            Runs("queue cancel"),
        ],
        others: &[("logs", "logs"), ("why", "why")],
        ..PLAIN
    },
    Noun {
        names: &[
            "tasks",
            "task",
            "containers",
            "container",
            "instances",
            "instance",
        ],
        command: "tasks",
        verbs: [
            Runs("tasks"),
            Runs("tasks"),
            Elsewhere("To run a command once: `tepui run -- COMMAND`."),
            Runs("kill"),
        ],
        others: &[
            ("logs", "logs"),
            ("exec", "exec"),
            ("kill", "kill"),
            ("why", "why"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["volumes", "volume"],
        command: "volumes",
        verbs: [
            Runs("volumes"),
            Runs("volumes"),
            Elsewhere("Add `volumes` to an app or a group, and deploy it with `tepui run FILE`."),
            Runs("volumes wipe"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["backups", "backup"],
        command: "backups",
        verbs: [
            Runs("volumes backups"),
            Runs("volumes backups"),
            Runs("volumes backup"),
            Runs("volumes wipe-backup"),
        ],
        others: &[("restore", "volumes restore")],
        ..PLAIN
    },
    Noun {
        names: &["images", "image"],
        command: "images",
        verbs: [
            Runs("images list"),
            Runs("images list"),
            Elsewhere("`tepui images push NAME` adds an image, or moves its tag."),
            Runs("images remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["secret", "secrets"],
        command: "secret",
        verbs: [
            Runs("secret list"),
            Runs("secret list --only"),
            Runs("secret set --only-new"),
            Runs("secret delete"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["domains", "domain"],
        command: "domains",
        verbs: [Runs("domains"), Runs("domains --only"), PUBLISH, PUBLISH],
        ..PLAIN
    },
    Noun {
        names: &["balancer", "balancers"],
        command: "balancer",
        verbs: [
            Runs("balancer"),
            Runs("balancer --only"),
            Runs("balancer add --only-new"),
            Runs("balancer remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["network", "networks"],
        command: "network",
        verbs: [
            Runs("network"),
            Elsewhere("A cluster has one network. `tepui network` shows it, with all hosts."),
            Elsewhere(
                "A cluster has one network, with a name space for each group: `tepui network \
                 enable`.",
            ),
            Elsewhere("A cluster has one network. `tepui network disable` removes it."),
        ],
        ..PLAIN
    },
    Noun {
        names: &["hosts", "host"],
        command: "hosts",
        verbs: [
            Runs("hosts"),
            Runs("hosts --only"),
            Runs("token create --join agent"),
            Runs("hosts remove"),
        ],
        others: OF_AGENTS,
        ..PLAIN
    },
    Noun {
        names: &["agents", "agent", "nodes", "node", "slaves"],
        command: "agents",
        verbs: [
            Runs("agents"),
            Runs("agents"),
            Elsewhere("`tepui token create --join agent` prints the command that adds a host."),
            Elsewhere(
                "`tepui hosts remove HOST` removes a host of a secure cluster. Otherwise, run \
                 `tepui drain AGENT --mark-gone`.",
            ),
        ],
        others: OF_AGENTS,
        ..PLAIN
    },
    Noun {
        names: &["masters", "master"],
        command: "masters",
        verbs: [
            Runs("masters list"),
            Elsewhere("`tepui masters` shows all masters."),
            Runs("masters add"),
            Runs("masters remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["maintenance", "maintenances"],
        command: "maintenance",
        verbs: [
            Runs("maintenance"),
            Elsewhere("`tepui maintenance` shows all planned maintenance."),
            Runs("maintenance plan"),
            Runs("maintenance cancel"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["operations", "operation"],
        command: "operations",
        verbs: [
            Runs("operations"),
            Runs("operations"),
            Elsewhere("Commands such as `tepui drain` start operations."),
            Elsewhere(
                "`tepui operations cancel OPERATION` stops an operation and undoes its work.",
            ),
        ],
        ..PLAIN
    },
    Noun {
        names: &["frameworks", "framework"],
        command: "frameworks",
        verbs: [
            Runs("frameworks"),
            Runs("frameworks"),
            Elsewhere("A framework exists once its scheduler has registered."),
            Elsewhere("`tepui teardown FRAMEWORK` removes a framework, and also kills its tasks."),
        ],
        ..PLAIN
    },
    Noun {
        names: &["offers", "offer"],
        command: "offers",
        verbs: [
            Runs("offers"),
            Runs("offers"),
            Elsewhere("Only the leader creates offers."),
            Runs("rescind"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["roles", "role"],
        command: "roles",
        verbs: [Runs("roles"), Runs("roles"), ROLE, ROLE],
        ..PLAIN
    },
    Noun {
        names: &["quota", "quotas"],
        command: "quota",
        verbs: [
            Runs("quota"),
            Runs("roles"),
            Runs("quota set --only-new"),
            Runs("quota remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["weights", "weight"],
        command: "weights",
        verbs: [
            Runs("weights"),
            Runs("roles"),
            Runs("weights set --only-new"),
            Runs("weights remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["principal", "principals", "users", "user"],
        command: "principal",
        verbs: [
            Runs("principal list"),
            Runs("principal show"),
            Runs("principal add"),
            Runs("principal delete"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["token", "tokens"],
        command: "token",
        verbs: [
            Runs("token list"),
            Runs("token list --only"),
            Runs("token create"),
            Runs("token delete"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["notify", "notifications", "notification"],
        command: "notify",
        verbs: [
            Runs("notify list"),
            Runs("notify list --only"),
            Runs("notify add --only-new"),
            Runs("notify remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["context", "contexts"],
        command: "context",
        verbs: [
            Runs("context list"),
            Runs("context list --only"),
            Runs("context add --only-new"),
            Runs("context remove"),
        ],
        ..PLAIN
    },
    Noun {
        names: &["events", "event"],
        command: "events",
        verbs: [Runs("events"), Runs("events"), READ_ONLY, READ_ONLY],
        ..PLAIN
    },
    Noun {
        names: &["audit", "audits"],
        command: "audit",
        verbs: [Runs("audit"), Runs("audit"), READ_ONLY, READ_ONLY],
        ..PLAIN
    },
    Noun {
        names: &["metrics", "metric"],
        command: "metrics",
        verbs: [Runs("metrics"), Runs("metrics"), READ_ONLY, READ_ONLY],
        ..PLAIN
    },
    Noun {
        names: &["risks", "risk"],
        command: "risks",
        verbs: [Runs("risks"), Runs("risks"), READ_ONLY, READ_ONLY],
        ..PLAIN
    },
];
