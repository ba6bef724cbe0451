//! Which programs run as process 1 of their containers. All others run below an init, because
//! process 1 must reap orphans, and ignores SIGTERM unless it handles it.

use crate::engine::Engine;
use bollard::models::ContainerCreateBody;

/// The environment variable with which a task chooses whether its program runs under an init
/// (`true`) or as process 1 (`false`).
pub const INIT_VARIABLE: &str = "TEPUI_INIT";

/// The paths of s6-overlay, systemd and other init systems, which exit unless they are process 1.
const INIT_SYSTEMS: [&str; 7] = [
    "/init",
    "/s6-init",
    "/sbin/init",
    "/usr/sbin/init",
    "/sbin/runit-init",
    "/lib/systemd/systemd",
    "/usr/lib/systemd/systemd",
];

/// Whether a program must be process 1. `command` starts with its path. If a variable is set more
/// than once, the last value wins.
pub fn is_process_1<'a>(
    command: &[&str],
    variables: impl Iterator<Item = (&'a str, &'a str)>,
) -> bool {
    let mut chosen = None;
    let mut has_s6 = false;
    for (name, value) in variables {
        has_s6 |= name.starts_with("S6_");
        if name == INIT_VARIABLE {
            chosen = value.parse().ok().map(|has_init: bool| !has_init);
        }
    }
    chosen.unwrap_or_else(|| match command {
        ["/bin/sh", "-c", line, ..] => {
            let last = line.rsplit_once("exec ").map_or(*line, |(_, last)| last);
            let program = last.split_whitespace().next();
            program.is_some_and(|program| INIT_SYSTEMS.contains(&program))
        }
        // Treat any program in an image with s6-overlay as an init system, because its entrypoint
        // may be a script that ends with `exec /init`.
        [program, ..] => INIT_SYSTEMS.contains(program) || has_s6,
        [] => false,
    })
}

impl Engine {
    /// Leaves out the engine's init if the container's program must be process 1.
    pub(crate) async fn choose_init(&self, body: &mut ContainerCreateBody) {
        let mut image = None;
        if let (None, Some(name)) = (&body.entrypoint, &body.image) {
            let found = self.inspect_image(name);
            // Ignore an error here. If the image is missing, creating the container fails with a
            // better message.
            image = found.await.ok().and_then(|found| found.config);
        }
        let image = image.unwrap_or_default();
        let entrypoint = body.entrypoint.as_ref().or(image.entrypoint.as_ref());
        let parts = [entrypoint, body.cmd.as_ref().or(image.cmd.as_ref())];
        let command = Vec::from_iter(parts.into_iter().flatten().flatten().map(String::as_str));
        let variables = image.env.iter().chain(&body.env).flatten();
        if is_process_1(&command, variables.filter_map(|one| one.split_once('='))) {
            body.host_config.get_or_insert_default().init = Some(false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_systems_are_process_1_unless_the_task_decides() {
        let s6 = ("S6_VERBOSITY", "1");
        let yes = (INIT_VARIABLE, "true");
        let no = (INIT_VARIABLE, "false");
        for (command, variables, expected) in [
            (&["/init"][..], &[][..], true),
            (&["nginx", "/init"], &[], false),
            (&["/entry.sh"], &[s6], true),
            (&["/bin/sh", "-c", "sleep 9"], &[s6], false),
            (&["/bin/sh", "-c", "setup; exec /init web"], &[], true),
            (&["nginx"], &[yes, no], true),
            (&["/init"], &[yes], false),
        ] {
            assert_eq!(
                is_process_1(command, variables.iter().copied()),
                expected,
                "{command:?}"
            );
        }
    }
}
