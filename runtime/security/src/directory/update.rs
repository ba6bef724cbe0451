//! The request with which a host that has joined changes its names or its role.

use super::{Directory, Refused, ask};
use crate::api::{self, HostIdentity, Joined, UpdateHost};
use crate::certificates::CertificateError;
use crate::seal::ClusterKey;
use std::net::IpAddr;
use x509_parser::extensions::GeneralName;

/// Sends `request` to the leader, and stores the new identity and any cluster keys. It is safe to
/// repeat.
pub async fn update(
    directory: &Directory,
    masters: &[String],
    request: &UpdateHost,
) -> Result<(), Refused> {
    let Some(own) = directory.identity()? else {
        return Err(format!("{} has no identity", directory.path().display()).into());
    };
    let setup = own.setup(&directory.key()?)?;
    let mut joined: Joined = ask(setup, masters, api::UPDATE_HOST, request, None).await?;
    let keys = joined.keys.keys.iter();
    for key in keys.filter_map(|text| ClusterKey::read(text)) {
        directory.add_cluster_key(&key)?;
    }
    joined.identity.mode = joined.identity.mode.max(own.mode);
    // Overwrite a renewal that another process has stored meanwhile: it may have the old names.
    Ok(directory.writer()?.identity(&joined.identity)?)
}

impl HostIdentity {
    /// The IP addresses and DNS names in the certificate, in their order.
    pub fn hosts(&self) -> Result<Vec<String>, CertificateError> {
        let certificate = self.certificate()?;
        let (_, parsed) = x509_parser::parse_x509_certificate(&certificate)
            .map_err(|error| CertificateError::Malformed(error.to_string()))?;
        let names = parsed.subject_alternative_name().ok().flatten();
        let names = names.iter().flat_map(|names| &names.value.general_names);
        Ok(names.filter_map(as_text).collect())
    }
}

fn as_text(name: &GeneralName<'_>) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        GeneralName::IPAddress(bytes) => {
            let ip = match <[u8; 4]>::try_from(*bytes) {
                Ok(bytes) => IpAddr::from(bytes),
                Err(_) => IpAddr::from(<[u8; 16]>::try_from(*bytes).ok()?),
            };
            Some(ip.to_string())
        }
        _ => None,
    }
}
