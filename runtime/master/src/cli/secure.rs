//! What a master's flags say about its identity and its certificates.

use super::Flags;
use crate::node::MasterPorts;
use crate::security::{AccessManager, AccessManagerParts};
use std::time::Duration;
use tepui_core::ids::MasterId;
use tepui_core::model::MasterInfo;
use tepui_mesos::duration;
use tepui_process::access::Audit;
use tepui_process::cli::Failure;
use tepui_process::cli::security::{Applicant, Part, Security};
use tepui_process::net::find::Masters;

/// The shortest allowed lifetime of a certificate. Certificate validity has a resolution of one
/// second, and a renewal takes up to a second.
const LIFETIME_MIN: Duration = Duration::from_secs(4);

/// Reads `--certificate_lifetime`.
pub(super) fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = duration::parse(text).map_err(|why| why.to_string())?;
    match lifetime >= LIFETIME_MIN {
        true => Ok(lifetime),
        false => Err(format!("must be at least {}secs", LIFETIME_MIN.as_secs())),
    }
}

impl Flags {
    fn certified_names(&self) -> Result<Vec<String>, Failure> {
        let address = self.address()?;
        let mut names = self.listen.certified_names();
        // Add this master's host from `--masters`, because clients are redirected to that address.
        names.extend(address.rsplit_once(':').map(|(host, _)| host.to_owned()));
        Ok(names)
    }

    /// Installs this master's TLS identity, if the host already has one or can get one by joining a
    /// secure cluster.
    pub(super) fn start_security(&self) -> Result<Security, Failure> {
        let members = self.members()?.into_iter();
        self.security.start(&Applicant {
            part: Part::Master(self.id),
            work_dir: Some(self.work_dir.clone()),
            masters: Masters::known(members.map(|member| member.address).collect()),
            address: self.address()?,
            names: self.certified_names()?,
        })
    }

    pub(super) fn manager(
        &self,
        security: &Security,
        ports: &MasterPorts,
    ) -> Result<AccessManager, Failure> {
        let directory = security.directory().expect("a master has a work directory");
        Ok(AccessManager::new(AccessManagerParts {
            node: ports.node.clone(),
            leader: ports.leader.clone(),
            requests: ports.requests.clone(),
            replica: ports.access.clone(),
            assignment: ports.assignment.current.clone(),
            connections: ports.connections.clone(),
            directory: directory.clone(),
            audit: Audit::new(Some(&self.work_dir)),
            me: MasterInfo {
                id: MasterId(self.id),
                address: self.address()?,
            },
            names: self.certified_names()?,
            lifetime: self.certificate_lifetime,
            secret_history: self.secret_history,
        }))
    }
}
