//! The tunnel's device, its address, and the routes of the whole network.

use crate::programs::{IP, WG, first_line, items};
use crate::{DEVICE, Problem, checks, file_problem};
use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use tepui_isolation::network::{Children, link_details};
use tepui_network::host::Layout;
use tepui_network::{Subnet, Tunnel};

/// Marks the route that outlives the device. No routing daemon has registered this number.
const ROUTE_PROTOCOL: u8 = 176;

/// The network devices and the main routing table of the calling thread's network namespace.
const DEVICES: &str = "/proc/thread-self/net/dev";
const ROUTES: &str = "/proc/thread-self/net/route";

/// The device as the kernel has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Device {
    pub tunnel: Option<Tunnel>,
    /// The UDP port.
    pub port: Option<u16>,
    /// With VXLAN, the source address of the tunnel's packets.
    source: Option<IpAddr>,
    pub gateway: Option<Ipv4Addr>,
    pub mtu: u16,
    pub is_up: bool,
}

/// Whether this host has the network's device, even if another process has created it.
#[must_use]
pub fn is_configured() -> bool {
    let devices = fs::read_to_string(DEVICES).unwrap_or_default();
    let mut names = devices.lines().filter_map(|line| line.split_once(':'));
    names.any(|(name, _)| name.trim() == DEVICE)
}

pub fn read(children: &dyn Children) -> Result<Option<Device>, Problem> {
    if !is_configured() {
        return Ok(None);
    }
    let links = IP.json(children, &format!("-j address show dev {DEVICE}"))?;
    let link = &links[0];
    // Do not ask `ip` for the details. For a VXLAN device, that of Ubuntu 24.04 crashes or prints
    // invalid JSON on newer kernels.
    let details = link_details(DEVICE).map_err(|error| Problem::Device(error.to_string()))?;
    let tunnel = Tunnel::parse(&details.kind);
    let port = if tunnel == Some(Tunnel::WireGuard) {
        let text = WG.run(children, &format!("show {DEVICE} listen-port"), "")?;
        text.trim().parse().ok()
    } else {
        details.port
    };
    let mut addresses = items(&link["addr_info"]).iter();
    Ok(Some(Device {
        tunnel,
        port,
        source: details.source,
        gateway: addresses.find_map(|entry| entry["local"].as_str()?.parse().ok()),
        mtu: link["mtu"].as_u64().unwrap_or_default() as u16,
        is_up: items(&link["flags"]).iter().any(|flag| flag == "UP"),
    }))
}

/// The destinations of the routes through the device.
pub fn routes() -> Result<BTreeSet<Subnet>, Problem> {
    let table =
        fs::read_to_string(ROUTES).map_err(|error| file_problem(Path::new(ROUTES), &error))?;
    Ok(table.lines().filter_map(parse_route).collect())
}

fn parse_route(line: &str) -> Option<Subnet> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [DEVICE, destination, _, _, _, _, _, mask, ..] = fields[..] else {
        return None;
    };
    // The kernel prints the address's bytes as one number of the host's byte order.
    let destination = u32::from_str_radix(destination, 16).ok()?.to_ne_bytes();
    let prefix = u32::from_str_radix(mask, 16).ok()?.count_ones() as u8;
    Some(Subnet::containing(Ipv4Addr::from(destination), prefix))
}

/// The MAC address of a host's VXLAN device. It is derived, so that hosts need not exchange it.
pub fn mac_address(host: Subnet) -> String {
    let [a, b, c, d] = host.gateway().octets();
    format!("02:74:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// Creates the device unless a suitable one exists. A new device is down, and has no peers.
pub fn create(children: &dyn Children, layout: &Layout) -> Result<(), Problem> {
    let source = source_address(children, layout)?;
    if let Some(device) = read(children)? {
        let is_of_other_network = |route: &Subnet| {
            route.prefix() < layout.own.prefix() && *route != layout.settings.subnet
        };
        if routes()?.iter().any(is_of_other_network) {
            remove(children)?;
        } else if is_suitable(&device, layout, source) {
            return Ok(());
        } else {
            IP.run(children, &format!("link delete {DEVICE}"), "")?;
        }
    }
    let settings = &layout.settings;
    checks::port_is_free(settings.port)?;
    let mut arguments = format!("link add {DEVICE} mtu {}", settings.mtu);
    match settings.tunnel {
        Tunnel::WireGuard => arguments += " type wireguard",
        Tunnel::Vxlan => {
            let mac = mac_address(layout.own);
            let port = settings.port;
            arguments += &format!(" address {mac} type vxlan id 1 dstport {port} nolearning");
            if let Some(source) = source {
                arguments += &format!(" local {source}");
            }
        }
    }
    let output = IP.output(children, &arguments, "")?;
    if output.status != 0 {
        return Err(Problem::NoTunnel {
            tunnel: settings.tunnel,
            reason: first_line(&output.stderr),
        });
    }
    Ok(())
}

/// Other hosts accept VXLAN packets only from the address that this host has announced.
fn source_address(children: &dyn Children, layout: &Layout) -> Result<Option<IpAddr>, Problem> {
    if layout.settings.tunnel != Tunnel::Vxlan {
        return Ok(None);
    }
    let address = layout.address;
    let found = IP.run(children, &format!("-o address show to {address}"), "")?;
    if found.is_empty() && address.is_ipv4() {
        // The host is behind NAT, which translates the source address that the kernel chooses.
        return Ok(None);
    }
    Ok(Some(address))
}

fn is_suitable(device: &Device, layout: &Layout, source: Option<IpAddr>) -> bool {
    let settings = &layout.settings;
    // WireGuard can change its port, but VXLAN cannot.
    let has_port = settings.tunnel == Tunnel::WireGuard || device.port == Some(settings.port);
    device.tunnel == Some(settings.tunnel)
        && has_port
        && device.source == source
        && device.gateway == Some(layout.gateway())
}

/// Brings the device up with its address, its MTU and the network's routes.
pub fn configure(children: &dyn Children, layout: &Layout) -> Result<(), Problem> {
    let network = layout.settings.subnet;
    let gateway = layout.gateway();
    let mtu = layout.settings.mtu;
    // The unreachable route keeps packets from the default route while the device is missing.
    let script = format!(
        "address replace {gateway}/32 dev {DEVICE}\n\
         link set {DEVICE} mtu {mtu} up\n\
         route replace {network} dev {DEVICE} src {gateway}\n\
         route replace unreachable {network} proto {ROUTE_PROTOCOL} metric 65535\n"
    );
    IP.run(children, "-batch -", &script).map(drop)
}

/// Removes the device and all routes.
pub fn remove(children: &dyn Children) -> Result<(), Problem> {
    // Ignore the exit code: the command fails on a host without any route.
    let flush = format!("route flush type unreachable proto {ROUTE_PROTOCOL}");
    IP.output(children, &flush, "")?;
    if is_configured() {
        IP.run(children, &format!("link delete {DEVICE}"), "")?;
    }
    Ok(())
}
