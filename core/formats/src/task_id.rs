//! The ids of the tasks of apps and pods.

use tepui_apps::PathId;

/// The parts of the id that a master shows for a task of Tepui or Marathon.
///
/// | id | written by |
/// |---|---|
/// | `shop_web.UUID` | both, for an app |
/// | `shop_web.UUID_db` | Tepui, for the container `db` of a pod |
/// | `shop_web.UUID.2` | Marathon, for the second launch on a volume |
/// | `shop_web.instance-UUID._app.1` | Marathon since 1.8, for an app |
/// | `shop_web.instance-UUID.db` | Marathon, for the container `db` of a pod |
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TaskIdParts<'a> {
    /// The app's id in its flat form, with `_` instead of `/`, as in `shop_web`.
    pub flat_app_id: &'a str,
    /// The id of the instance, as in `shop_web.UUID`. All containers of a pod's instance share it.
    pub instance_id: &'a str,
    /// The part of `instance_id` after the app's id, with any `instance-` prefix removed.
    pub uuid: &'a str,
    /// The name of the container, if the task belongs to a pod.
    pub container: Option<&'a str>,
}

impl<'a> TaskIdParts<'a> {
    /// Whether an app scheduler could have generated `id`: an app's name and a complete UUID.
    #[must_use]
    pub fn is_of_app(id: &str) -> bool {
        const UUID_LENGTH: usize = 36;
        TaskIdParts::parse(id).is_some_and(|parts| parts.uuid.len() == UUID_LENGTH)
    }

    /// Splits a task id. Returns `None` if it has no dot. Tasks of other frameworks can have ids of
    /// the same form.
    #[must_use]
    pub fn parse(task_id: &'a str) -> Option<TaskIdParts<'a>> {
        // The id of an app may contain dots too, so search for the instance from the end.
        let mut dots = task_id.rmatch_indices('.').map(|(dot, _)| dot);
        let before_instance = dots.find(|dot| is_instance(&task_id[dot + 1..]));
        let dot = before_instance.or(task_id.rfind('.'))?;
        let rest = &task_id[dot + 1..];
        let (instance, suffix) = rest.split_at(rest.find(['.', '_']).unwrap_or(rest.len()));
        let container = match suffix.strip_prefix('.') {
            None => suffix.strip_prefix('_'),
            // After a UUID without the prefix `instance-`, the suffix is a launch counter and not a
            // container's name.
            Some(_) if !instance.starts_with("instance-") => None,
            Some(names) => names.split('.').next().filter(|name| *name != "_app"),
        };
        Some(TaskIdParts {
            flat_app_id: &task_id[..dot],
            instance_id: &task_id[..dot + 1 + instance.len()],
            uuid: instance.trim_prefix("instance-"),
            container,
        })
    }

    /// The id of the app or pod. `None` if `flat_app_id` is not a valid app id.
    #[must_use]
    pub fn app_id(&self) -> Option<PathId> {
        PathId::parse(&self.flat_app_id.replace('_', "/")).ok()
    }
}

/// Whether `text` begins with a UUID, or with the prefix that Marathon writes before one.
fn is_instance(text: &str) -> bool {
    const UUID: &[u8] = b"00000000-0000-0000-0000-000000000000";
    let fits = |(given, model): (u8, &u8)| match model {
        b'-' => given == b'-',
        _ => given.is_ascii_hexdigit(),
    };
    text.starts_with("instance-") || (text.len() >= UUID.len() && text.bytes().zip(UUID).all(fits))
}
