//! Copies a directory of an image to the host.

use crate::container::{Container, LABEL_AGENT, LABEL_CONTAINER};
use crate::engine::Engine;
use crate::error::Error;
use bollard::models::{
    ContainerCreateBody, HostConfig, Mount, MountType, MountVolumeOptions,
    MountVolumeOptionsDriverConfig,
};
use std::collections::HashMap;
use std::path::Path;

impl Engine {
    /// Gives the empty host directory `target` the owner, mode and files of `path` in the image of
    /// `container`, which must have been pulled. Does nothing if the image has no such directory.
    /// No task may be able to change where `target` leads.
    ///
    /// # Errors
    /// If the engine rejects the request. `target` may then have some of the files.
    pub async fn copy_from_image(
        &self,
        container: &Container,
        path: &str,
        target: &Path,
    ) -> Result<(), Error> {
        // The engine fills a container's empty volumes when it creates the container. This one is
        // never started. If the agent dies meanwhile, the next one removes it as an orphan.
        let name = format!("{}.seed", container.name);
        let mut labels = container.body.labels.clone().unwrap_or_default();
        labels.insert(LABEL_AGENT.to_owned(), self.owner().to_owned());
        if let Some(id) = labels.get_mut(LABEL_CONTAINER) {
            id.push_str(".seed");
        }
        let device = target.display().to_string();
        let options = [("type", "none"), ("o", "bind"), ("device", &device)];
        let options = options.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let mount = Mount {
            typ: Some(MountType::VOLUME),
            target: Some(path.to_owned()),
            volume_options: Some(MountVolumeOptions {
                driver_config: Some(MountVolumeOptionsDriverConfig {
                    name: Some(String::from("local")),
                    options: Some(HashMap::from(options)),
                }),
                ..MountVolumeOptions::default()
            }),
            ..Mount::default()
        };
        let body = ContainerCreateBody {
            image: Some(container.image.clone()),
            // The engine rejects a container without a command.
            entrypoint: Some(vec![String::from("true")]),
            labels: Some(labels),
            host_config: Some(HostConfig {
                mounts: Some(vec![mount]),
                network_mode: Some(String::from("none")),
                ..HostConfig::default()
            }),
            ..ContainerCreateBody::default()
        };
        self.remove_named(&name).await?;
        self.create(&name, body).await?;
        self.remove_named(&name).await
    }
}
