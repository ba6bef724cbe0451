//! Starts the nodes of a secure cluster.

use super::{Cluster, tepui};
use crate::hosts::Hosts;
use std::io;
use std::time::Duration;

impl Cluster {
    /// The identities of the nodes, in their order; `None` in an insecure cluster.
    #[must_use]
    pub fn hosts(&self) -> Option<&Hosts> {
        self.hosts.as_ref()
    }

    /// Starts a secure cluster. The first master starts alone, and then each other node joins the
    /// cluster and starts. Certificates are valid for `certificates_last`.
    pub(super) fn start_secure(&mut self, certificates_last: Duration) -> io::Result<()> {
        let lifetime = format!("certificate_lifetime={}secs", certificates_last.as_secs());
        let first = self.address(0).to_owned();
        let place = (self.plan.binary.as_path(), self.plan.directory.as_path());
        let at = self.nodes[0].namespace.as_ref();
        let mut hosts = Hosts::found(place, (&first, at), &[format!("--set=master.{lifetime}")])?;
        hosts.client.from = self.client.from.clone();
        self.client = hosts.client.clone();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            node.command
                .arg("--security_dir")
                .arg(hosts.security_dir(index));
            node.command
                .args((index < self.plan.masters).then(|| format!("--{lifetime}")));
        }
        // Only a leader can issue certificates to other nodes, so the first master starts alone,
        // without a list of masters.
        let mut alone = tepui(&self.plan);
        let flags = self.nodes[0].command.get_args();
        let is_list = |flag: &&std::ffi::OsStr| flag.to_string_lossy().starts_with("--masters=");
        alone.args(flags.filter(|flag| !is_list(flag)));
        let later = std::mem::replace(&mut self.nodes[0].command, alone);
        self.restart(0)?;
        self.nodes[0].command = later;
        for index in 1..self.nodes.len() {
            let address = self.address(index).to_owned();
            let is_master = index < self.plan.masters;
            let at = self.nodes[index].namespace.as_ref();
            hosts.join(index, (&address, at), is_master)?;
            self.restart(index)?;
            if is_master {
                hosts.add_master(index + 1, &address)?;
            }
        }
        self.hosts = Some(hosts);
        Ok(())
    }
}
