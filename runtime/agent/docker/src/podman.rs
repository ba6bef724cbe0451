//! Reads the responses of Podman, which has more states for containers than Docker's API.

use bollard::errors::Error as ClientError;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Recovers a response that the client library rejected because it contains a container state that
/// only Podman has. The response describes one container or lists several. Any other result is
/// returned unchanged.
pub(crate) fn with_known_states<T: DeserializeOwned>(
    answer: Result<T, ClientError>,
) -> Result<T, ClientError> {
    let Err(ClientError::JsonDataError { contents, .. }) = &answer else {
        return answer;
    };
    let mut value: Value = serde_json::from_str(contents).unwrap_or_default();
    match value.as_array_mut() {
        Some(list) => list.iter_mut().for_each(|one| rename(one, "/State")),
        None => rename(&mut value, "/State/Status"),
    }
    serde_json::from_value(value).or(answer)
}

fn rename(container: &mut Value, path: &str) {
    if let Some(Value::String(state)) = container.pointer_mut(path)
        && matches!(state.as_str(), "configured" | "initialized")
    {
        *state = String::from("created");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bollard::models::{ContainerInspectResponse, ContainerSummary};

    fn read<T: DeserializeOwned>(text: &str) -> Result<T, ClientError> {
        with_known_states(Err(ClientError::JsonDataError {
            message: String::new(),
            contents: text.to_owned(),
            column: 0,
        }))
    }

    #[test]
    fn states_of_podman_get_the_names_of_docker() {
        let one: ContainerInspectResponse = read(r#"{"State": {"Status": "configured"}}"#).unwrap();
        assert_eq!(one.state.unwrap().status.unwrap().to_string(), "created");
        let list: Vec<ContainerSummary> = read(r#"[{"State": "initialized"}]"#).unwrap();
        assert_eq!(list[0].state.unwrap().to_string(), "created");
        assert!(read::<ContainerInspectResponse>("hello").is_err());
        assert!(read::<Vec<ContainerSummary>>(r#"[{"State": "other"}]"#).is_err());
    }
}
