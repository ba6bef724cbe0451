//! An administrator's changes of the cluster network, the load balancers, the ACME account and the
//! place for backups.

use super::{BackupRequest, PlaceRequest, RecoveryRequest, Request, RoutingRequest};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use tepui_core::model::{BalancerHost, HostRef};
use tepui_network::{Settings, Subnet, Tunnel};

/// A change of what the cluster provides to all apps. It has no credential.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum SetupChange {
    /// Enables the cluster network, or changes its settings.
    EnableNetwork(NetworkChange),
    /// Disables the cluster network.
    DisableNetwork,
    /// Takes the host with this name, address or subnet off the network.
    ForgetHost(String),
    /// Makes a host run a load balancer, or replaces its settings.
    AddBalancer {
        /// The host.
        host: HostRef,
        /// All its settings.
        settings: BalancerHost,
        /// Whether to refuse a host that has a load balancer.
        only_new: bool,
    },
    /// Stops the load balancer on the host with this name or id.
    RemoveBalancer(String),
    /// Allows the driver to enroll at a CA. The ACME client stores the account, because only the
    /// CA's answer completes it.
    EnableAcme,
    /// Stops orders and renewals.
    DisableAcme,
    /// Ends the backoff of this domain's certificate order.
    RetryOrder(String),
    /// See [`PlaceRequest::Set`].
    SetBackupPlace(Option<Arc<str>>),
    /// See [`PlaceRequest::SaveState`].
    SaveState,
    /// See [`RecoveryRequest::Continue`].
    ContinueRecovery,
}

/// New settings of the cluster network. An absent one keeps its value, or gets its default.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct NetworkChange {
    /// See [`Settings::tunnel`].
    pub tunnel: Option<Tunnel>,
    /// See [`Settings::subnet`].
    pub subnet: Option<Subnet>,
    /// See [`Settings::port`].
    pub port: Option<u16>,
    /// See [`Settings::mtu`].
    pub mtu: Option<u16>,
    /// Whether the previous tunnel's default port stays when the tunnel changes. Otherwise it
    /// becomes the new tunnel's, which the documented firewall rules allow.
    pub keeps_default_port: bool,
    /// The masters and schedulers, each as `host:port`. The subnet must not contain them.
    pub servers: Vec<String>,
}

impl NetworkChange {
    pub(crate) fn applied_to(&self, current: Option<Settings>) -> Settings {
        let current = current.unwrap_or(Settings::new(self.tunnel.unwrap_or(Tunnel::WireGuard)));
        let tunnel = self.tunnel.unwrap_or(current.tunnel);
        let has_default_port = current.port == current.tunnel.default_port();
        let port = match self.port {
            Some(port) => port,
            None if has_default_port && !self.keeps_default_port => tunnel.default_port(),
            None => current.port,
        };
        Settings {
            tunnel,
            subnet: self.subnet.unwrap_or(current.subnet),
            port,
            mtu: self.mtu.unwrap_or(current.mtu),
        }
    }
}

/// What a [`SetupChange`] does. It has everything that the change depends on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SetupEffect {
    /// The network gets these settings.
    EnableNetwork {
        /// `None` if the network is disabled.
        before: Option<Settings>,
        /// The new settings.
        after: Settings,
        /// Whether the hosts replace a tunnel that apps use.
        interrupts: bool,
    },
    /// Every host removes its tunnel.
    DisableNetwork,
    /// A host leaves the network.
    ForgetHost {
        /// Its subnet, which becomes free.
        subnet: Subnet,
        /// Its name.
        hostname: String,
    },
    /// A host runs a load balancer.
    AddBalancer {
        /// The host.
        host: HostRef,
        /// The settings that are replaced.
        before: Option<BalancerHost>,
        /// The new settings.
        after: BalancerHost,
    },
    /// A load balancer stops.
    RemoveBalancer {
        /// Its host.
        host: HostRef,
        /// Its host's name.
        hostname: String,
        /// Whether no other host is marked as a load balancer.
        is_last: bool,
    },
    /// The driver enrolls at a CA.
    EnableAcme {
        /// The thumbprint of the current account.
        before: Option<String>,
    },
    /// Orders and renewals stop.
    DisableAcme,
    /// This domain's next order may start at once.
    RetryOrder(String),
    /// Backups go to a place, or to other hosts if there is none.
    SetBackupPlace {
        /// The current place.
        before: Option<Arc<str>>,
        /// The new place.
        after: Option<Arc<str>>,
    },
    /// The cluster's state is saved.
    SaveState,
    /// The volumes are restored onto the present hosts.
    ContinueRecovery,
    /// The network or ACME is disabled already.
    Nothing,
}

impl SetupEffect {
    /// The request to the machine that has the affected state.
    pub(crate) fn request(&self) -> Option<Request> {
        let routing = |request| Some(Request::Routing(request));
        let place = |request| Some(Request::Backups(BackupRequest::Place(request)));
        match self.clone() {
            SetupEffect::EnableNetwork { after, .. } => {
                routing(RoutingRequest::SetNetwork(Some(after)))
            }
            SetupEffect::DisableNetwork => routing(RoutingRequest::SetNetwork(None)),
            SetupEffect::ForgetHost { subnet, .. } => routing(RoutingRequest::ForgetHost(subnet)),
            SetupEffect::AddBalancer { host, after, .. } => {
                routing(RoutingRequest::SetBalancer(host, Some(after)))
            }
            SetupEffect::RemoveBalancer { host, .. } => {
                routing(RoutingRequest::SetBalancer(host, None))
            }
            SetupEffect::DisableAcme => routing(RoutingRequest::SetAcme(None)),
            SetupEffect::RetryOrder(domain) => routing(RoutingRequest::RetryOrder(domain)),
            SetupEffect::SetBackupPlace { after, .. } => place(PlaceRequest::Set(after)),
            SetupEffect::SaveState => place(PlaceRequest::SaveState),
            SetupEffect::ContinueRecovery => Some(Request::Recovery(RecoveryRequest::Continue)),
            SetupEffect::EnableAcme { .. } | SetupEffect::Nothing => None,
        }
    }
}
