//! Turns orders about the cluster network, load balancers and certificates into requests.

use super::requests::agent_id;
use crate::network::draw_acme;
use crate::operator::model::RoutingOrder;
use tepui_core::model::{BalancerHost, HostRef};
use tepui_core::rng::Rng;
use tepui_network::{Settings, Tunnel};
use tepui_services::{Request, RoutingRequest, Services};

/// `None` if the order has nothing to act on.
pub(crate) fn request(order: &RoutingOrder, leader: &Services, rng: &mut Rng) -> Option<Request> {
    Some(Request::Routing(match order {
        RoutingOrder::EnableNetwork { mtu } => RoutingRequest::SetNetwork(Some(Settings {
            mtu: *mtu,
            ..Settings::new(Tunnel::Vxlan)
        })),
        RoutingOrder::DisableNetwork => RoutingRequest::SetNetwork(None),
        RoutingOrder::ForgetHost(name) => {
            let mut hosts = leader.network().hosts().iter();
            let (subnet, _) = hosts.find(|(_, host)| host.hostname == *name)?;
            RoutingRequest::ForgetHost(*subnet)
        }
        RoutingOrder::AddBalancer { agent_id: id } => {
            let balancer = BalancerHost {
                hostname: id.clone(),
                ip: None,
                http_port: 80,
                https_port: 443,
                trusted_proxies: Vec::new(),
            };
            RoutingRequest::SetBalancer(HostRef::Agent(agent_id(id)), Some(balancer))
        }
        RoutingOrder::RemoveBalancer { agent_id: id } => {
            RoutingRequest::SetBalancer(HostRef::Agent(agent_id(id)), None)
        }
        RoutingOrder::EnableAcme => RoutingRequest::SetAcme(Some(draw_acme(rng))),
        RoutingOrder::DisableAcme => RoutingRequest::SetAcme(None),
        RoutingOrder::RetryOrder => {
            let apps = leader.published_apps();
            let route = apps.iter().flat_map(|id| leader.routes(id)).next()?;
            RoutingRequest::RetryOrder(route.publication.name())
        }
    }))
}
