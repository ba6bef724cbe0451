//! Finds the containers of an agent after a restart of the agent or of the engine.

use crate::container::{LABEL_AGENT, LABEL_CONTAINER, LABEL_FRAMEWORK, LABEL_TASK, name_of};
use crate::engine::Engine;
use crate::error::Error;
use crate::podman::with_known_states;
use bollard::models::{ContainerSummary, ContainerSummaryStateEnum};
use bollard::query_parameters::ListContainersOptions;
use std::collections::{BTreeSet, HashMap};

/// A container that this agent started at some time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedContainer {
    /// The container's id.
    pub container_id: String,
    /// The id of its framework.
    pub framework_id: String,
    /// The id of its task.
    pub task_id: String,
    /// Whether the container is running. If it is not, [`Engine::resume`] still gives access to its
    /// exit status.
    pub is_running: bool,
}

impl Engine {
    /// Lists this agent's containers, those that have ended included. Containers of other agents
    /// are never among them.
    ///
    /// # Errors
    /// When the engine does not respond.
    pub async fn recover(&self) -> Result<Vec<ListedContainer>, Error> {
        let label = format!("{LABEL_AGENT}={}", self.owner());
        let options = ListContainersOptions {
            all: true,
            filters: Some(HashMap::from([(String::from("label"), vec![label])])),
            ..ListContainersOptions::default()
        };
        let listed = self.call("list containers", async |client| {
            with_known_states(client.list_containers(Some(options)).await)
        });
        let listed = listed.await?;
        Ok(listed
            .iter()
            .filter_map(|summary| found(summary, self.owner()))
            .collect())
    }

    /// Removes this agent's containers that are not `known`, such as those of an abandoned start or
    /// of lost records. Returns their IDs.
    ///
    /// `known` is called after the engine has listed its containers. A container that starts
    /// concurrently is therefore safe, as long as the caller registers its ID before starting it.
    ///
    /// # Errors
    /// If the engine does not respond. Failures to remove a single container are only logged.
    pub async fn remove_orphans(
        &self,
        known: impl FnOnce() -> BTreeSet<String>,
    ) -> Result<Vec<String>, Error> {
        let found = self.recover().await?;
        let known = known();
        let mut removed = Vec::new();
        let is_orphan = |container: &ListedContainer| !known.contains(&container.container_id);
        for container in found.into_iter().filter(is_orphan) {
            let result = match name_of(&container.container_id) {
                Ok(name) => self
                    .remove_named(&name)
                    .await
                    .map_err(|error| error.to_string()),
                Err(reason) => Err(reason),
            };
            match result {
                Ok(()) => removed.push(container.container_id),
                Err(error) => tracing::warn!("orphan {}: {error}", container.container_id),
            }
        }
        Ok(removed)
    }
}

fn found(summary: &ContainerSummary, owner: &str) -> Option<ListedContainer> {
    let labels = summary.labels.as_ref()?;
    let label = |name: &str| labels.get(name).cloned();
    // Check the label again instead of relying on the engine's filter: containers that belong to
    // other agents or programs must never be touched.
    if label(LABEL_AGENT)? != owner {
        return None;
    }
    Some(ListedContainer {
        container_id: label(LABEL_CONTAINER)?,
        framework_id: label(LABEL_FRAMEWORK)?,
        task_id: label(LABEL_TASK)?,
        is_running: summary.state == Some(ContainerSummaryStateEnum::RUNNING),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn containers_of_other_agents_are_not_found() {
        let container = |id: &str, owner: &str| {
            let labels = [
                (LABEL_AGENT, owner),
                (LABEL_CONTAINER, id),
                (LABEL_FRAMEWORK, "f"),
                (LABEL_TASK, "t"),
            ];
            let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
            ContainerSummary {
                labels: Some(labels.map(owned).into_iter().collect()),
                ..ContainerSummary::default()
            }
        };
        let listed = [
            container("own", "me"),
            container("other", "other"),
            ContainerSummary::default(),
        ];
        let found = listed.iter().filter_map(|summary| found(summary, "me"));
        let ids: Vec<String> = found.map(|found| found.container_id).collect();
        assert_eq!(ids, ["own"]);
    }
}
