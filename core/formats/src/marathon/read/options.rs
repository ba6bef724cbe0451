//! Reads the options of an app's container, from their keys or from their label.

use super::{Field, from_label};
use crate::options;
use tepui_apps::App;
use tepui_workload::{Container, ContainerKind, ContainerOptions};

/// Overwrites each option of `app` that is given. `options` are its current ones, which a new
/// `container` does not replace. Call this after the labels were read.
pub fn apply(json: &Field<'_>, app: &mut App, mut options: ContainerOptions) {
    if let Some(text) = app.labels.remove(options::LABEL) {
        options = ContainerOptions::default();
        from_label(json, "the container's options", &text, |given| {
            options::apply(given, &mut options);
        });
    }
    options::apply(json, &mut options);
    if app.container.is_some() || !options.is_empty() {
        let plain = || Container {
            kind: ContainerKind::Mesos,
            ..Container::default()
        };
        app.container.get_or_insert_with(plain).options = options;
    }
    hint_at_program_in_args(json, app);
}

/// Warns if `args` seem to be meant as Docker's command. If the image has no entry point, the first
/// word of its `CMD` is put before them, as in `python3 python3 worker.py`.
fn hint_at_program_in_args(json: &Field<'_>, app: &App) {
    let Some(container) = &app.container else {
        return;
    };
    let follows_mesos = container.image.is_some()
        && container.options.entrypoint.is_none()
        && (container.kind == ContainerKind::Mesos || app.network.is_cluster());
    let names_program = app.args.first().is_some_and(|word| !word.starts_with('-'));
    if !json.at("args").is_missing() && follows_mesos && names_program {
        let text = "if its image has no ENTRYPOINT, args follow the first word of the image's CMD. \
                    To replace CMD as Docker does, use command";
        json.hint(&app.id, text);
    }
}
