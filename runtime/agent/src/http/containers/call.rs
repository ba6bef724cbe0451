//! Extracts from an API call which container it refers to, and validates the call with the same
//! checks as Mesos' agents.

use super::super::answer::{inner, invalid, refused};
use crate::container::nested::Name;
use crate::container::share::Share;
use axum::http::StatusCode;
use std::sync::Arc;
use tepui_core::access::Launch;
use tepui_mesos::convert::resources::to_core;
use tepui_mesos::media::Refusal;
use tepui_mesos::v1;
use tepui_mesos::v1::agent::Call;
use tepui_mesos::v1::agent::call::Type;

/// The maximum nesting depth of containers. It is far above what is used in practice.
const DEPTH_MAX: usize = 16;

/// The maximum length of a container id, in bytes. It is limited because ids are used as file
/// names.
const ID_BYTES_MAX: usize = 255;

/// The relevant values from the field of a call that its type selects, such as `kill_container`.
pub(super) struct Part {
    pub(super) name: Name,
    pub(super) command: Option<v1::CommandInfo>,
    pub(super) container: Option<v1::ContainerInfo>,
    /// What the container may use. `None` if that is not limited.
    pub(super) share: Option<Share>,
    pub(super) signal: Option<i32>,
    /// Whether the call starts the container.
    pub(super) launches: bool,
    /// The permissions that the launch requires, set once they have been checked.
    pub(super) needs: Arc<Launch>,
}

/// Reads the parameters of a container call, from the field of `call` that belongs to the call type
/// `kind`.
///
/// # Errors
/// If the field is missing or invalid.
pub(super) fn part(kind: Type, call: Call) -> Result<Part, Refusal> {
    let field = kind.name().to_lowercase();
    let share = call.launch_container.as_ref().map(share).transpose()?;
    let (id, described, signal) = inside(kind, call, &field)?;
    let launches = described.is_some();
    let (command, container) = described.unwrap_or_default();
    let nested = field.contains("nested");
    let name = name_of(&id.unwrap_or_default(), &field, nested)?;
    Ok(Part {
        name,
        command,
        container,
        share: share.flatten(),
        signal,
        launches,
        needs: Arc::default(),
    })
}

/// The resources that a standalone container may use. `None` if the call requests no resources, so
/// that the container is not limited.
fn share(call: &v1::agent::call::LaunchContainer) -> Result<Option<Share>, Refusal> {
    let requested = to_core(&call.resources).map_err(|error| invalid(&error.to_string()))?;
    let is_limited = !requested.is_empty();
    Ok(is_limited.then(|| Share::new(requested, &call.limits)))
}

/// A container's command and settings.
type Described = (Option<v1::CommandInfo>, Option<v1::ContainerInfo>);

type Inside = (Option<v1::ContainerId>, Option<Described>, Option<i32>);

fn inside(kind: Type, call: Call, field: &str) -> Result<Inside, Refusal> {
    Ok(match kind {
        Type::LaunchNestedContainer => {
            let own = inner(call.launch_nested_container, field)?;
            (own.container_id, Some((own.command, own.container)), None)
        }
        Type::LaunchNestedContainerSession => {
            let own = inner(call.launch_nested_container_session, field)?;
            (own.container_id, Some((own.command, own.container)), None)
        }
        Type::LaunchContainer => {
            let own = inner(call.launch_container, field)?;
            (own.container_id, Some((own.command, own.container)), None)
        }
        Type::WaitNestedContainer => {
            let own = inner(call.wait_nested_container, field)?;
            (own.container_id, None, None)
        }
        Type::WaitContainer => (inner(call.wait_container, field)?.container_id, None, None),
        Type::KillNestedContainer => {
            let own = inner(call.kill_nested_container, field)?;
            (own.container_id, None, own.signal)
        }
        Type::KillContainer => {
            let own = inner(call.kill_container, field)?;
            (own.container_id, None, own.signal)
        }
        Type::RemoveNestedContainer => {
            let own = inner(call.remove_nested_container, field)?;
            (own.container_id, None, None)
        }
        Type::RemoveContainer => {
            let own = inner(call.remove_container, field)?;
            (own.container_id, None, None)
        }
        Type::AttachContainerOutput => {
            let own = inner(call.attach_container_output, field)?;
            (own.container_id, None, None)
        }
        _ => return Err(refused(StatusCode::NOT_IMPLEMENTED, "")),
    })
}

/// Converts a container's id to a list of names, outermost first. `field` is the field of the call
/// that contains the id; it is named in errors.
///
/// # Errors
/// If the id is invalid.
pub(super) fn name_of(id: &v1::ContainerId, field: &str, nested: bool) -> Result<Name, Refusal> {
    let mut name = Vec::new();
    let mut next = Some(id);
    while let Some(id) = next {
        let value = id.value.clone().unwrap_or_default();
        let problem = match name.len() {
            DEPTH_MAX => Some(String::from("containers are nested too deep")),
            _ => problem(&value),
        };
        if let Some(problem) = problem {
            let around = "'ContainerID.parent' is invalid: ".repeat(name.len());
            let text = format!("'{field}.container_id' is invalid: {around}{problem}");
            return Err(invalid(&text));
        }
        name.push(value);
        next = id.parent.as_deref();
    }
    name.reverse();
    if nested && name.len() == 1 {
        let text = format!("Expecting '{field}.container_id.parent' to be present");
        return Err(invalid(&text));
    }
    Ok(name)
}

/// The reason why `id` is not a valid container id, or `None` if it is valid.
fn problem(id: &str) -> Option<String> {
    let never = |c: char| c.is_ascii_control() || c == '/' || c == '\\';
    if id.is_empty() {
        Some(String::from("ID must not be empty"))
    } else if id.len() > ID_BYTES_MAX {
        let text = format!("ID must not be greater than {ID_BYTES_MAX} characters");
        Some(text)
    } else if id == "." || id == ".." {
        Some(format!("'{id}' is disallowed"))
    } else if id.contains(never) {
        Some(format!("'{id}' contains invalid characters"))
    } else if id.contains(|c: char| c == '.' || c.is_whitespace()) {
        let text = format!("'ContainerID.value' '{id}' contains invalid characters");
        Some(text)
    } else {
        None
    }
}
