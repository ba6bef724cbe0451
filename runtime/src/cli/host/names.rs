//! Keeps the host's certificate in step with its address and its names.

use super::components::Host;
use super::config::NodeConfig;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;
use tepui_process::cli::{Failure, report};
use tepui_process::disk::replaced;
use tepui_security::api::UpdateHost;
use tepui_security::directory::{self, Refused};

/// The file with the [`GivenNames`]. They are not in `node.toml`, which earlier releases must be
/// able to read.
const FILE: &str = "names.json";

/// How long the start of an agent waits for its new certificate.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The `--name` and `--names` that were given after the host was set up. They are stored, because
/// no leader may be running at that time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct GivenNames {
    pub(super) name: Option<String>,
    pub(super) names: Vec<String>,
}

impl GivenNames {
    /// A damaged file counts as empty: the certificate keeps its names either way.
    pub(super) fn read(directory: &Path) -> GivenNames {
        let bytes = std::fs::read(directory.join(FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub(super) fn write(&self, directory: &Path) -> Result<(), Failure> {
        let json = serde_json::to_vec(self).expect("plain data can be written");
        replaced::write_public(&directory.join(FILE), &json)
            .map_err(|error| Failure::run(error.to_string()))
    }
}

/// Parses `--name`.
pub(super) fn parse(text: &str) -> Result<String, String> {
    let is_label = |label: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
        (1..=63).contains(&label.len())
            && label.bytes().all(is_allowed)
            && label.trim_matches('-') == label
    };
    let is_number = |label: &str| label.bytes().all(|byte| byte.is_ascii_digit());
    let name = text.to_ascii_lowercase();
    let is_valid = name.len() <= 253
        && name.split('.').all(is_label)
        && !name.rsplit('.').next().is_some_and(is_number);
    if is_valid && name != "localhost" {
        Ok(name)
    } else {
        Err(String::from("expected a DNS name, such as web-1"))
    }
}

/// The addresses and DNS names that the components' flags advertise.
pub(super) fn advertised(config: &NodeConfig) -> impl Iterator<Item = &String> {
    let components = config.components.values();
    components
        .flat_map(|all| [all.get("advertise_ip"), all.get("hostname")])
        .flatten()
}

/// The request for a certificate that fits `config` and `given`.
pub(super) fn request(
    host: &Host,
    config: &NodeConfig,
    given: &GivenNames,
) -> Result<UpdateHost, Failure> {
    let key = host.security.key().map_err(Failure::run)?;
    Ok(UpdateHost {
        public_key: directory::public_key(&key),
        token: None,
        ip: config.ip,
        name: given.name.clone(),
        names: advertised(config).chain(&given.names).cloned().collect(),
        master: None,
    })
}

/// Whether the host's certificate has all names of `request`, and its name first.
pub(super) fn are_certified(host: &Host, request: &UpdateHost) -> bool {
    let identity = host.security.identity().ok().flatten();
    let Some(Ok(certified)) = identity.map(|identity| identity.hosts()) else {
        return false;
    };
    let has = |name: &String| {
        let name = name.trim_matches(['[', ']']).trim_end_matches('.');
        certified.iter().any(|one| one.eq_ignore_ascii_case(name))
    };
    let first_name = certified.iter().find(|one| one.parse::<IpAddr>().is_err());
    has(&request.ip.to_string())
        && request.names.iter().all(has)
        && (request.name.is_none() || request.name.as_ref() == first_name)
}

/// The request that is still to be sent, if the host's files ask for more than its certificate has.
pub(super) fn pending(host: &Host) -> Option<UpdateHost> {
    let given = GivenNames::read(&host.directory);
    let request = request(host, &host.config, &given).ok()?;
    (!are_certified(host, &request)).then_some(request)
}

/// Gets the certificate that the host's files ask for. A failure is only reported, because the
/// cluster's own connections do not depend on these names.
pub(super) async fn follow(host: &Host) {
    let Some(request) = pending(host) else {
        return;
    };
    let masters = host.masters();
    let update = || directory::update(&host.security, &masters, &request);
    if let Err(refused) = directory::with_retries(update).await {
        report_failure(&refused);
    }
}

/// Like [`follow`], but gives up soon, because the agent waits.
pub(super) async fn follow_briefly(host: &Host) {
    if tokio::time::timeout(START_TIMEOUT, follow(host))
        .await
        .is_err()
    {
        report_failure(&Refused::from(String::from("no leader answers")));
    }
}

fn report_failure(refused: &Refused) {
    report(format_args!(
        "the certificate lacks this host's new address or names: {}. The next start tries again",
        refused.why.trim_end_matches(['.', '\n'])
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_a_dns_name_and_no_address() {
        assert_eq!(parse("Web-1.example").unwrap(), "web-1.example");
        for wrong in ["", "10.0.0.1", "7", "a b", "a..b", "-a", "localhost", "*"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
