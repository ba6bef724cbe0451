//! Draws the definitions and requests of users whose apps are on the cluster network.

use crate::site::driver::requests::{forced, put};
use crate::site::generator::features::Features;
use crate::site::generator::{path, pick};
use std::time::Duration;
use tepui_apps::{
    Acme, App, AppChange, Change, Listener, PathId, Publication, ReadinessCheck, Request, Routing,
    RoutingRequest, Selection, Services, Site, TargetPort, Tls, UnreachableStrategy,
    UpgradeStrategy,
};
use tepui_core::rng::Rng;
use tepui_network::{Settings, Tunnel};
use tepui_workload::{Network, Port};

/// With three hosts, the first two apps try the same virtual address first.
const IDS: [&str; 5] = ["/shop/web", "/blog/cart", "/shop/db", "/blog/db", "/tool"];
/// The groups that apps allow, and from which connections are tried.
pub(crate) const GROUPS: [&str; 3] = ["/", "/shop", "/blog"];
const WITH_IDENTITY: &str = "/shop/db";
const DOMAINS: [&str; 2] = ["shop.example", "blog.example"];

/// The smallest network for up to six hosts.
fn settings(hosts: usize, rng: &mut Rng) -> Settings {
    let subnet = if hosts <= 3 {
        "10.9.0.0/22"
    } else {
        "10.9.0.0/21"
    };
    Settings {
        subnet: subnet.parse().expect("it is a subnet"),
        mtu: pick(rng, &[1_280, 1_370]),
        ..Settings::new(pick(rng, &[Tunnel::Vxlan, Tunnel::WireGuard]))
    }
}

/// An account at one of two CAs.
pub(crate) fn draw_acme(rng: &mut Rng) -> Acme {
    Acme {
        directory: format!("https://{}.invalid", pick(rng, &["staging", "ca"])),
        thumbprint: "t".repeat(43),
        ..Acme::default()
    }
}

fn draw_groups(rng: &mut Rng) -> Vec<PathId> {
    let groups = GROUPS.into_iter().filter(|_| rng.chance(1, 2));
    groups.map(path).collect()
}

/// The `publish`, `allowFrom` and `timeouts` of an app with a port. There are so few domains that
/// apps often want the same one.
pub(crate) fn draw_routing(rng: &mut Rng, is_on_network: bool) -> Routing {
    let mut routing = Routing {
        drain_timeout: pick(rng, &[None, Some(Duration::from_secs(2))]),
        ..Routing::default()
    };
    if is_on_network {
        routing.allowed = draw_groups(rng);
        routing.is_open = rng.chance(1, 8);
    }
    if rng.chance(3, 4) {
        let mut site = Site {
            domain: pick(rng, &DOMAINS).into(),
            path: pick(rng, &[None, Some("/api"), Some("/docs")]).map(String::from),
            tls: pick(rng, &[Tls::Automatic, Tls::Automatic, Tls::Off]),
            shared_with: draw_groups(rng),
            ..Site::default()
        };
        match rng.below(6) {
            0 => site.redirect = Some(format!("www.{}", site.domain)),
            1 | 2 => site.strips_prefix = site.path.is_some(),
            _ => {}
        }
        routing.published.push(Publication {
            listener: Listener::Domain(site),
            target: TargetPort::First,
        });
    }
    routing
}

fn first(id: &PathId) -> App {
    let mut app = App::new(id.clone());
    app.cmd = Some("sleep infinity".into());
    app.backoff.max = Duration::from_secs(2);
    app.readiness_checks = vec![ReadinessCheck {
        interval: Duration::from_millis(700),
        timeout: Duration::from_millis(300),
        ..ReadinessCheck::default()
    }];
    app.unreachable = UnreachableStrategy::Enabled {
        inactive_after: Duration::from_secs(2),
        expunge_after: Duration::from_secs(8),
    };
    if id.as_str() == WITH_IDENTITY {
        app.instances = 2;
        app.naming.has_identity = true;
        app.upgrade = UpgradeStrategy::ONE_AT_A_TIME;
        app.unreachable = UnreachableStrategy::Disabled;
    }
    app
}

/// A version that needs new tasks. Sometimes it leaves the network.
fn rebuilt(mut app: App, has_network: bool, rng: &mut Rng) -> App {
    const SEGMENTS: [&[&str]; 4] = [&[], &["front"], &["back"], &["back", "front"]];
    let build = rng.next_u64();
    app.env.insert("BUILD".into(), build.to_string());
    app.naming.segments = SEGMENTS[(build % 4) as usize].iter().copied().collect();
    app.ports = vec![Port {
        name: Some(app.readiness_checks[0].port_name.clone()),
        container_port: 80,
        host_port: None,
        ..Port::default()
    }];
    app.network = Network::cluster();
    if !has_network || rng.chance(1, 8) {
        app.network = Network::Host;
        app.naming.segments.0.clear();
        app.routing.allowed.clear();
        app.routing.is_open = false;
    }
    app
}

fn deploy(app: App) -> Request {
    forced(put(app))
}

/// The request that enables the network, or that publishes the further domains, if that is
/// still to be done.
pub(super) fn setup(
    leader: &Services,
    features: &Features,
    hosts: usize,
    rng: &mut Rng,
) -> Option<Request> {
    let has_network = features.machines;
    if has_network && leader.network().settings().is_none() {
        return Some(Request::Routing(RoutingRequest::SetNetwork(Some(
            settings(hosts, rng),
        ))));
    }
    let id = path("/sites");
    if features.domains == 0 || leader.app(&id).is_some() {
        return None;
    }
    let mut app = rebuilt(first(&id), has_network, rng);
    for number in 0..features.domains {
        let site = Site {
            domain: format!("site-{number}.example"),
            tls: Tls::Automatic,
            ..Site::default()
        };
        app.routing.published.push(Publication {
            listener: Listener::Domain(site),
            target: TargetPort::First,
        });
    }
    Some(deploy(app))
}

/// A random request. `None` if the chosen kind has nothing to act on.
pub(super) fn draw(leader: &Services, hosts: usize, rng: &mut Rng) -> Option<Request> {
    let has_network = leader.network().settings().is_some();
    let id = path(pick(rng, &IDS));
    let Some(view) = leader.app(&id) else {
        return Some(deploy(rebuilt(first(&id), has_network, rng)));
    };
    let mut app = App::clone(&view.definition.app);
    Some(match rng.below(14) {
        0..=2 => deploy(rebuilt(app, has_network, rng)),
        3..=7 => {
            app.routing = draw_routing(rng, app.network.is_cluster());
            deploy(app)
        }
        8 => {
            app.instances = rng.below(4) as u32;
            deploy(app)
        }
        9 => Request::Kill {
            tasks: Selection::Tasks(vec![view.tasks.keys().next()?.clone()]),
            wipe: false,
        },
        10 => forced(Change::DeleteApp(id)),
        11 => {
            let open = leader.deployments().into_iter().next()?;
            forced(Change::Rollback(open.deployment.id.clone()))
        }
        _ if !has_network => return None,
        12 => Request::Routing(RoutingRequest::SetNetwork(Some(settings(hosts, rng)))),
        _ => {
            let subnets = Vec::from_iter(settings(hosts, rng).host_subnets());
            Request::Routing(RoutingRequest::ForgetHost(pick(rng, &subnets)))
        }
    })
}

/// Describes a request for the timeline.
pub(super) fn describe(request: &Request) -> String {
    let Some(change) = crate::plans::change_of(request) else {
        return format!("{request:?}");
    };
    if let Change::Apps { apps, .. } = change
        && let [(id, AppChange::Replace(app))] = &apps[..]
    {
        return format!(
            "put {id}: {} instances, {:?}, on the network: {}, {:?}",
            app.instances,
            app.env,
            app.network.is_cluster(),
            app.routing
        );
    }
    format!("{change:?}")
}
