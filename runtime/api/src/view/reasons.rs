/// A short explanation for each of Mesos' task status reasons.
const REASONS: &[(&str, &str)] = &[
    ("COMMAND_EXECUTOR_FAILED", "the command failed"),
    (
        "CONTAINER_LAUNCH_FAILED",
        "its container could not be started",
    ),
    ("CONTAINER_LIMITATION", "over a limit of its container"),
    ("CONTAINER_LIMITATION_DISK", "over its disk limit"),
    ("CONTAINER_LIMITATION_MEMORY", "over its memory limit"),
    ("CONTAINER_PREEMPTED", "its resources were preempted"),
    (
        "CONTAINER_UPDATE_FAILED",
        "its container could not be changed",
    ),
    (
        "MAX_COMPLETION_TIME_REACHED",
        "it ran longer than its time limit",
    ),
    (
        "EXECUTOR_REGISTRATION_TIMEOUT",
        "its executor did not register in time",
    ),
    (
        "EXECUTOR_REREGISTRATION_TIMEOUT",
        "its executor did not return in time",
    ),
    ("EXECUTOR_TERMINATED", "its executor exited"),
    ("EXECUTOR_UNREGISTERED", "its executor is not registered"),
    ("FRAMEWORK_REMOVED", "its framework was removed"),
    ("GC_ERROR", "its sandbox could not be kept"),
    ("INVALID_FRAMEWORKID", "its framework's id is not valid"),
    ("INVALID_OFFERS", "the offer was no longer valid"),
    ("MASTER_DISCONNECTED", "no master was connected"),
    (
        "RECONCILIATION",
        "reconciliation requested by its framework",
    ),
    ("RESOURCES_UNKNOWN", "the agent does not have its resources"),
    ("SLAVE_DISCONNECTED", "its agent disconnected"),
    ("SLAVE_DRAINING", "its agent is being drained"),
    ("SLAVE_REMOVED", "its agent was removed"),
    ("SLAVE_REMOVED_BY_OPERATOR", "an operator removed its agent"),
    ("SLAVE_REREGISTERED", "its agent returned"),
    ("SLAVE_RESTARTED", "its agent was restarted"),
    ("SLAVE_UNKNOWN", "its agent is unknown"),
    ("TASK_CHECK_STATUS_UPDATED", "its check has a new result"),
    ("TASK_GROUP_INVALID", "its task group is not valid"),
    ("TASK_GROUP_UNAUTHORIZED", "its task group is not allowed"),
    ("TASK_HEALTH_CHECK_STATUS_UPDATED", "its health has changed"),
    ("TASK_INVALID", "its description is not valid"),
    ("TASK_KILLED_DURING_LAUNCH", "it was killed before it ran"),
    ("TASK_UNAUTHORIZED", "it is not allowed"),
    ("TASK_UNKNOWN", "no master or agent has a record of it"),
];

/// Returns a short explanation of a Mesos reason such as `REASON_CONTAINER_LIMITATION_MEMORY`, or
/// `None` if the reason is unknown.
#[must_use]
pub fn explain(reason: &str) -> Option<&'static str> {
    let name = reason.trim_prefix("REASON_");
    let found = REASONS.iter().find(|(known, _)| *known == name);
    found.map(|(_, meaning)| *meaning)
}
