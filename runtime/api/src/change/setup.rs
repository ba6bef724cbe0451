//! The settings in changes of the cluster network, load balancers, ACME and the place for backups.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NetworkSettings {
    /// `wireguard`, which is the default, or `vxlan`, which is unencrypted.
    pub tunnel: Option<String>,
    /// The network's addresses, from a /12 to a /22. The default is `10.60.0.0/14`.
    pub subnet: Option<String>,
    /// The tunnel's UDP port on every host. A default port changes with the tunnel.
    pub port: Option<u16>,
    /// The largest packet inside the network, in bytes.
    pub mtu: Option<u16>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct BalancerSettings {
    /// The host's name.
    pub host: String,
    /// The id of the host's certificate. A secure cluster requires it.
    pub host_id: Option<String>,
    /// The id of the host's agent. An insecure cluster requires it.
    pub agent_id: Option<String>,
    /// The address to listen on. The default is all addresses.
    pub ip: Option<String>,
    /// The default is 80.
    pub http_port: Option<u16>,
    /// The default is 443.
    pub https_port: Option<u16>,
    /// The addresses or subnets of load balancers in front of this one.
    #[serde(default)]
    pub trusted_proxies: Vec<String>,
    /// Refuse to replace the settings of an existing load balancer.
    #[serde(default)]
    pub only_new: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct AcmeSettings {
    /// Without it, the change fails, and the error's `fields` has the URL of the CA's terms.
    #[serde(default)]
    pub agree_to_terms: bool,
    /// The URL of the CA's directory. The default is the current CA, or else Let's Encrypt.
    pub directory: Option<String>,
    /// An address at which the CA can contact you.
    pub email: Option<String>,
    /// The PEM certificates that verify the CA's server, instead of the host's trust store.
    pub trusted_roots: Option<String>,
    /// Order without first fetching the challenge.
    #[serde(default)]
    pub skip_self_check: bool,
}

impl AcmeSettings {
    /// The path of the invalid field, if only the agreement to the CA's terms is missing.
    pub const AGREEMENT: &str = "/agreeToTerms";
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PlaceSettings {
    /// `s3:https://HOST/BUCKET[/PATH]`, `sftp:USER@HOST:/PATH`, or a directory on all hosts.
    pub url: String,
    /// For S3: `accessKeyId`, `secretAccessKey`, `sessionToken`, `region` and `trustedRoots`. For
    /// SFTP: `sshKey` and `knownHosts`.
    #[serde(default)]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub credentials: BTreeMap<String, Confidential>,
    /// The key that opens all backups, as 64 hexadecimal digits. It is required the first time.
    #[cfg_attr(test, schemars(with = "Option<String>"))]
    pub recovery_key: Option<Confidential>,
    /// Use the place although another cluster has used it last.
    #[serde(default)]
    pub take_over: bool,
}

/// A text that no log may show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Confidential(pub String);

impl fmt::Debug for Confidential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
