//! The form fields of the app and job editors.

use super::Subject;
use super::field::Kind::{
    Choice, Constraints, Each, Map, Names, Number, Script, Text, Variables, Volumes,
};
use super::field::{Field, Kind};
use crate::schedulers::Api;

pub fn of(subject: Subject, is_pod: bool) -> Vec<&'static Field> {
    let parts: &[&[Field]] = match subject.api {
        Api::Marathon if is_pod => &[POD, CHANGES],
        Api::Marathon if subject.is_new => &[WHAT_RUNS, SHORT, APP, CHANGES],
        Api::Marathon => &[WHAT_RUNS, APP, CHANGES],
        Api::Chronos => &[JOB],
    };
    parts.iter().copied().flatten().collect()
}

/// The names of the fields in each group of a form.
#[rustfmt::skip]
pub const GROUPS: [(&str, &[&str]); 9] = [
    ("Basics", &[
        "id", "name", "image", "cmd", "command", "schedule", "zone", "instances", "cpus", "mem",
        "port", "domain", "ready", "env",
    ]),
    ("Parent jobs and retries", &["parents", "on", "delay", "catch-up", "retries", "epsilon"]),
    ("Network", &["network", "ports", "mapped"]),
    ("Health check", &["health", "path", "check", "interval", "grace"]),
    ("Volumes and files", &["disk", "fetch", "volumes"]),
    ("User, limits and placement", &["user", "after", "constraints", "cpus-limit", "mem-limit"]),
    ("Rolling updates", &["least", "over", "deadline", "canaries", "promote"]),
    ("Autoscaling", &["fewest", "most", "load", "rate"]),
    ("Description and labels", &["description", "owner", "owner-name", "labels"]),
];

const fn field([name, label, hint]: [&'static str; 3], pointer: &'static str, kind: Kind) -> Field {
    Field {
        name,
        label,
        hint,
        pointer,
        kind,
    }
}

const HEALTH: &[&str] = &[
    "HTTP",
    "HTTPS",
    "TCP",
    "MESOS_HTTP",
    "MESOS_HTTPS",
    "MESOS_TCP",
    "COMMAND",
];

const WHAT_RUNS: &[Field] = &[
    field(["id", "Id", "e.g. /shop/web"], "/id", Text),
    field(
        ["image", "Image", "e.g. nginx:1.27"],
        "/container/docker/image",
        Text,
    ),
    field(
        ["cmd", "Command", "e.g. python3 -m http.server $PORT0"],
        "/cmd",
        Script,
    ),
];

/// Short keys. A stored app has only their long forms, so these fields are for new apps.
const SHORT: &[Field] = &[
    field(["port", "Container port", "e.g. 80"], "/port", Number),
    field(
        ["domain", "Domain", "e.g. shop.example.com"],
        "/publish",
        Text,
    ),
    field(
        ["ready", "Health check", "e.g. /health, or tcp"],
        "/health",
        Text,
    ),
];

const APP: &[Field] = &[
    field(["instances", "Instances", "1"], "/instances", Number),
    field(["cpus", "CPUs", "1"], "/cpus", Number),
    field(["mem", "Memory (MiB)", "128"], "/mem", Number),
    field(["disk", "Disk (MiB)", "0"], "/disk", Number),
    field(["user", "User", "e.g. nobody"], "/user", Text),
    field(
        ["network", "Network", "host"],
        "/networks/0/mode",
        Choice(&["host", "container/bridge", "container"]),
    ),
    field(
        ["ports", "Service ports on the host network", "0 for any"],
        "/portDefinitions",
        Each("port"),
    ),
    field(
        ["mapped", "Container ports", "e.g. 80 443"],
        "/container/portMappings",
        Each("containerPort"),
    ),
    field(
        ["health", "Protocol", "none"],
        "/healthChecks/0/protocol",
        Choice(HEALTH),
    ),
    field(
        ["path", "Health check path", "/"],
        "/healthChecks/0/path",
        Text,
    ),
    field(
        ["check", "Health check command", "e.g. test -f ready"],
        "/healthChecks/0/command/value",
        Text,
    ),
    field(
        ["interval", "Check interval (s)", "60"],
        "/healthChecks/0/intervalSeconds",
        Number,
    ),
    field(
        ["grace", "Grace period (s)", "300"],
        "/healthChecks/0/gracePeriodSeconds",
        Number,
    ),
    field(
        [
            "fetch",
            "Files to fetch",
            "e.g. https://example.org/web.tgz",
        ],
        "/fetch",
        Each("uri"),
    ),
    field(
        ["after", "Starts after these apps", "e.g. /shop/db"],
        "/dependencies",
        Names,
    ),
    field(
        [
            "volumes",
            "Volumes: SIZE:PATH to persist, or HOST_PATH:PATH[:ro]",
            "e.g. 1GiB:/data",
        ],
        "/container/volumes",
        Volumes,
    ),
    field(["env", "Environment", "NAME=value"], "/env", Map),
    field(["labels", "Labels", "e.g. team=shop"], "/labels", Map),
    field(
        ["constraints", "Constraints", "e.g. hostname:UNIQUE"],
        "/constraints",
        Constraints,
    ),
    field(
        [
            "least",
            "Minimum ready share during updates",
            "1; 0.5 with a volume",
        ],
        "/upgradeStrategy/minimumHealthCapacity",
        Number,
    ),
    field(
        [
            "over",
            "Maximum extra share during updates",
            "1; 0 with a volume",
        ],
        "/upgradeStrategy/maximumOverCapacity",
        Number,
    ),
    field(
        ["cpus-limit", "CPU limit", "as requested"],
        "/resourceLimits/cpus",
        Number,
    ),
    field(
        ["mem-limit", "Memory limit (MiB)", "as requested"],
        "/resourceLimits/mem",
        Number,
    ),
];

/// The fields of a pod. Its containers can only be edited in the text.
const POD: &[Field] = &[
    field(["id", "Id", "e.g. /shop/web"], "/id", Text),
    field(
        ["instances", "Instances", "1"],
        "/scaling/instances",
        Number,
    ),
    field(["user", "User", "e.g. nobody"], "/user", Text),
    field(["env", "Environment", "NAME=value"], "/environment", Map),
    field(["labels", "Labels", "e.g. team=shop"], "/labels", Map),
];

/// The rollout and autoscaling fields, shared by apps and pods.
const CHANGES: &[Field] = &[
    field(
        ["deadline", "Progress deadline (s)", "never"],
        "/rollout/deadlineSeconds",
        Number,
    ),
    field(["canaries", "Canaries", "0"], "/rollout/canaries", Number),
    field(
        ["promote", "Promote after (s)", "manually"],
        "/rollout/autoPromoteSeconds",
        Number,
    ),
    field(
        ["fewest", "Autoscale: minimum", "1; 0 scales to zero"],
        "/autoscale/minInstances",
        Number,
    ),
    field(
        ["most", "Autoscale: maximum", "off"],
        "/autoscale/maxInstances",
        Number,
    ),
    field(
        ["load", "Target CPU utilization", "e.g. 0.7"],
        "/autoscale/cpu",
        Number,
    ),
    field(
        ["rate", "Target requests per second", "e.g. 50"],
        "/autoscale/requestsPerSecond",
        Number,
    ),
];

const JOB: &[Field] = &[
    field(["name", "Name", "e.g. backup"], "/name", Text),
    field(["description", "Description", ""], "/description", Text),
    field(
        ["command", "Command", "e.g. ./backup.sh"],
        "/command",
        Script,
    ),
    field(
        ["schedule", "Schedule: cron or ISO 8601", "e.g. 30 2 * * *"],
        "/schedule",
        Text,
    ),
    field(["zone", "Time zone", "UTC"], "/scheduleTimeZone", Text),
    field(
        [
            "parents",
            "Parent jobs, instead of a schedule",
            "e.g. export, clean",
        ],
        "/parents",
        Names,
    ),
    field(
        ["on", "Parent result that triggers it", "success"],
        "/on",
        Choice(&["success", "failure", "any"]),
    ),
    field(
        ["delay", "Time between attempts", "e.g. PT30S"],
        "/retryDelay",
        Text,
    ),
    field(
        ["catch-up", "Catch up missed runs", "none"],
        "/catchUp",
        Choice(&["none", "one", "all"]),
    ),
    field(["cpus", "CPUs", "0.1"], "/cpus", Number),
    field(["mem", "Memory (MiB)", "128"], "/mem", Number),
    field(["disk", "Disk (MiB)", ""], "/disk", Number),
    field(["retries", "Retries", "2"], "/retries", Number),
    field(["epsilon", "May start late by", "PT60S"], "/epsilon", Text),
    field(
        ["image", "Image", "e.g. alpine:3.20"],
        "/container/image",
        Text,
    ),
    field(["user", "User", "e.g. nobody"], "/runAsUser", Text),
    field(
        ["owner", "Owner's email", "e.g. ops@example.org"],
        "/owner",
        Text,
    ),
    field(["owner-name", "Owner's name", ""], "/ownerName", Text),
    field(
        ["env", "Environment", "NAME=value"],
        "/environmentVariables",
        Variables,
    ),
    field(
        ["constraints", "Constraints", "e.g. rack:EQUALS:r1"],
        "/constraints",
        Constraints,
    ),
];

#[test]
fn every_field_is_in_exactly_one_group() {
    for field in [WHAT_RUNS, SHORT, APP, POD, CHANGES, JOB].concat() {
        let groups = GROUPS.iter().filter(|(_, all)| all.contains(&field.name));
        assert_eq!(groups.count(), 1, "{}", field.name);
    }
}
