//! Turns orders about the cluster network, load balancers and certificates into requests.

use super::requests::{agent_id, setup};
use crate::operator::model::RoutingOrder;
use crate::site::generator::publishers::requests::draw_acme;
use tepui_apps::{NetworkChange, Request, RoutingRequest, Services, SetupChange};
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::rng::Rng;
use tepui_network::Tunnel;

/// `None` if the order has nothing to act on.
pub(crate) fn request(order: &RoutingOrder, leader: &Services, rng: &mut Rng) -> Option<Request> {
    Some(setup(match order {
        RoutingOrder::EnableNetwork { mtu } => SetupChange::EnableNetwork(NetworkChange {
            tunnel: Some(Tunnel::Vxlan),
            mtu: Some(*mtu),
            ..NetworkChange::default()
        }),
        RoutingOrder::DisableNetwork => SetupChange::DisableNetwork,
        RoutingOrder::ForgetHost(name) => SetupChange::ForgetHost(name.clone()),
        RoutingOrder::AddBalancer { agent_id: id } => SetupChange::AddBalancer {
            host: HostRef::Agent(agent_id(id)),
            settings: BalancerHost {
                hostname: id.clone(),
                ip: None,
                http_port: 80,
                https_port: 443,
                trusted_proxies: Vec::new(),
            },
            only_new: rng.chance(1, 2),
        },
        RoutingOrder::RemoveBalancer { agent_id: id } => SetupChange::RemoveBalancer(id.clone()),
        RoutingOrder::EnableAcme => {
            // The ACME client stores the account, once the CA has answered.
            let account = RoutingRequest::SetAcme(Some(draw_acme(rng)));
            return Some(Request::Routing(account));
        }
        RoutingOrder::DisableAcme => SetupChange::DisableAcme,
        RoutingOrder::RetryOrder => {
            let apps = leader.published_apps();
            let route = apps.iter().flat_map(|id| leader.routes(id)).next()?;
            SetupChange::RetryOrder(route.publication.name())
        }
    }))
}
