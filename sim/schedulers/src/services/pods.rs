//! Makes a pod of an app. Its container `main` does what the app's task would do.

use super::Context;
use tepui_core::resources::{Resources, Scalar};
use tepui_services::{App, Pod, PodContainer, PodMount, PodVolume, PodVolumeSource, Task};
use tepui_sim::replicated::Process;

/// The end of the id of the container without a port.
pub(super) const SIDE: &str = "_side";

/// Call [`arrange`] afterwards.
pub(super) fn convert(app: &mut App) {
    let (main, side) = (PodContainer::new("main"), PodContainer::new("side"));
    let mut pod = Pod::new(vec![main, side]);
    pod.containers[0].port_count = 1;
    pod.containers[1].cmd = Some("sleep infinity".into());
    pod.containers[1].amounts.cpus = pod.executor.cpus;
    for (name, _) in app.persistent_volumes() {
        let (volume, path, read_only) = (name.clone(), name.clone(), false);
        (pod.containers[0].mounts).push(PodMount {
            volume,
            path,
            read_only,
        });
        let source = PodVolumeSource::Persistent;
        pod.volumes.push(PodVolume { name, source });
    }
    app.ports[0].name = Some("www".into());
    // Only agents check the health of containers, and the users answer only the scheduler's checks.
    app.health_checks.clear();
    app.pod = Some(Box::new(pod));
}

/// Moves the command and the CPUs of a new build into the pod, if the app is one.
pub(super) fn arrange(app: &mut App) {
    if let Some(pod) = &mut app.pod {
        let others = pod.executor.cpus.saturating_add(pod.executor.cpus);
        pod.containers[0].amounts.cpus = app.cpus.saturating_sub(others);
        pod.containers[0].cmd = app.cmd.take();
    }
}

pub(super) fn set_memory(app: &mut App, mem: Scalar) {
    match &mut app.pod {
        Some(pod) => pod.containers[0].amounts.mem = mem,
        None => app.mem = mem,
    }
}

/// The task's process, or those of all containers. `None` if one of them does not run.
pub(super) fn processes<'a>(cx: &Context<'a>, task: &Task) -> Option<Vec<&'a Process>> {
    let mut ids: Vec<_> = task.members().map(|(_, id)| id).collect();
    ids.extend(ids.is_empty().then(|| task.id.clone()));
    ids.iter().map(|id| cx.processes().get(id)).collect()
}

/// All that an instance uses while it runs.
pub(super) fn resources(cx: &Context<'_>, task: &Task) -> Option<Resources> {
    let all = processes(cx, task)?;
    let executor = all[0].task.executor.iter().map(|one| &one.resources);
    let mut parts = executor.chain(all.iter().map(|one| &one.task.resources));
    let sum = parts.try_fold(Resources::EMPTY, |sum, part| sum.checked_add(part));
    Some(sum.expect("they are parts of one offer").unallocated())
}
