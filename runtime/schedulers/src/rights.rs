//! The permission checks that the Marathon and Chronos APIs run before they store an app or a job.

use tepui_core::access::{Action, Object};
use tepui_mesos::launch;
use tepui_process::access::Caller;
use tepui_workload::{ContainerKind, DefaultUser, TaskSpec};

/// Checks that the caller may use the users, privileges, host paths and secrets that the tasks of
/// an app or job request.
///
/// # Errors
/// If a permission is missing. The message is meant for the caller.
pub(crate) fn may_launch(
    caller: &Caller,
    object: &Object<'_>,
    outline: &TaskSpec,
    default: &DefaultUser,
) -> Result<(), String> {
    let (command, container) = outline.parts(&[]);
    // Without an explicit default user, a task runs as root wherever the agent allows it.
    let mut launch = launch::of_parts(
        default.name().unwrap_or("root"),
        Some(&command),
        container.as_deref(),
    );
    // The default user needs no permission, because the operator chose it for all callers.
    launch
        .users
        .retain(|user| user == "root" || Some(user.as_str()) != default.name());
    // A task with an image runs as the image's user, and can affect the host only through host
    // paths.
    let with_image = outline.container.as_ref().filter(|own| own.image.is_some());
    if command.user.is_none()
        && let Some(own) = with_image
    {
        // Docker Engine does not run executors, so a custom executor would run outside the image.
        let is_outside = own.kind == ContainerKind::Docker && outline.executor.is_some();
        let reaches_host = is_outside || !launch.host_paths.is_empty();
        launch.users = reaches_host
            .then(|| String::from("root"))
            .into_iter()
            .collect();
    }
    let allowed = caller.rights().may_launch(&launch);
    allowed.map_err(|what| caller.forbid(Action::RunTasks, object, &format!("{what} in {object}")))
}
