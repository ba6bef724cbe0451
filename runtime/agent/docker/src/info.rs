//! Determines Docker Engine's version, and which features it lacks.

use crate::engine::Engine;
use crate::error::Error;
use bollard::models::{ContainerCreateBody, SystemInfo};

/// The oldest API version that has every feature this crate uses. It came with Docker 1.13.
const API_VERSION_MIN: (usize, usize) = (1, 25);

/// The version and features of an engine that can run tasks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Info {
    /// The engine's version, such as `20.10.24`.
    pub version: String,
    /// The version of its API, such as `1.41`.
    pub api_version: String,
    /// Whether containers survive a restart of the engine.
    pub live_restore: bool,
    /// One warning for each feature that tasks will lack on this host, with advice on how to fix
    /// it.
    pub warnings: Vec<String>,
}

impl Engine {
    /// Queries Docker Engine for its version and its features.
    ///
    /// # Errors
    /// When the engine cannot run tasks. The error gives the reason.
    pub async fn info(&self) -> Result<Info, Error> {
        let action = "use Docker Engine";
        let (version, info) = self
            .call(action, async |_| {
                let client = self.negotiate().await?;
                Ok((client.client_version(), client.info().await?))
            })
            .await?;
        let unusable = |reason: String| Err(Error::Unavailable { action, reason });
        if (version.major_version, version.minor_version) < API_VERSION_MIN {
            return unusable(format!(
                "its API {version} is too old: install Docker 1.13 or newer"
            ));
        }
        if let Some(system) = info.os_type.as_deref().filter(|system| *system != "linux") {
            return unusable(format!("it runs containers of {system}, not of Linux"));
        }
        Ok(Info {
            version: info.server_version.clone().unwrap_or_default(),
            api_version: version.to_string(),
            live_restore: info.live_restore_enabled == Some(true),
            warnings: warnings(&info),
        })
    }

    /// Switches the request from the log driver `local` to `json-file` if the engine lacks `local`,
    /// as Podman and Docker before 18.09 do. All engines accept `json-file`, with the same options.
    pub(crate) async fn adapt_log_driver(&self, body: &mut ContainerCreateBody) {
        let config = body
            .host_config
            .as_mut()
            .and_then(|host| host.log_config.as_mut());
        let Some(config) = config.filter(|config| config.typ.as_deref() == Some("local")) else {
            return;
        };
        if self.log_drivers().lock().is_none() {
            let info = self.call("list log drivers", async |client| client.info().await);
            // Ignore an error here. If the engine is broken, the request that creates the container
            // fails next.
            let plugins = info.await.ok().map(|info| info.plugins.unwrap_or_default());
            *self.log_drivers().lock() = plugins.map(|plugins| plugins.log.unwrap_or_default());
        }
        let drivers = self.log_drivers().lock();
        if drivers
            .as_ref()
            .is_some_and(|all| !all.iter().any(|name| name == "local"))
        {
            config.typ = Some(String::from("json-file"));
        }
    }
}

fn warnings(info: &SystemInfo) -> Vec<String> {
    let mut warnings = Vec::new();
    if info.live_restore_enabled != Some(true) {
        warnings.push(String::from(
            "Docker stops all containers when it restarts: set \"live-restore\": true in \
             /etc/docker/daemon.json",
        ));
    }
    for (has, what) in [
        (info.memory_limit, "memory"),
        (info.swap_limit, "swap"),
        (info.cpu_shares, "CPU shares"),
        (info.cpu_cfs_quota, "CPU quotas"),
        (info.pids_limit, "the number of processes"),
    ] {
        if has == Some(false) {
            warnings.push(format!(
                "Docker does not limit {what}: the kernel lacks support for it"
            ));
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_missing_is_named() {
        let complete = SystemInfo {
            live_restore_enabled: Some(true),
            memory_limit: Some(true),
            ..SystemInfo::default()
        };
        assert_eq!(warnings(&complete), Vec::<String>::new());
        let lacking = SystemInfo {
            swap_limit: Some(false),
            ..SystemInfo::default()
        };
        let warnings = warnings(&lacking);
        assert!(warnings[0].contains("live-restore") && warnings[1].contains("swap"));
    }
}
