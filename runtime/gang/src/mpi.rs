//! The host files and the variables with which `mpirun` needs no flags.

use crate::directory::Directory;
use crate::frame::Host;
use crate::settings::{Settings, name};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::net::IpAddr;

const LOOPBACK: &str = "lo";

type Variables = Vec<(&'static str, OsString)>;

/// Writes the host files, and returns the variables for the script. `hosts` has all members, in
/// order.
pub fn prepare(
    settings: &Settings,
    directory: &Directory,
    hosts: &[Host],
) -> io::Result<Variables> {
    let host_file = |file: &str, separator: &str| {
        let text = host_lines(hosts.len(), separator, settings.slots);
        directory.write(file, text.as_bytes()).map(OsString::from)
    };
    let for_open_mpi = host_file("hosts", " slots=")?;
    let shell = OsString::from(directory.file("rsh"));
    let mut variables: Variables = vec![
        ("TEPUI_GANG_HOSTFILE", for_open_mpi.clone()),
        ("OMPI_MCA_orte_default_hostfile", for_open_mpi),
        ("OMPI_MCA_plm_rsh_agent", shell.clone()),
        // Without it, Open MPI warns about accounts that have no login shell, such as `nobody`.
        ("SHELL", "/bin/sh".into()),
        ("OMPI_MCA_plm_rsh_no_tree_spawn", "1".into()),
        // A daemon that detaches would no longer stop with its connection.
        ("OMPI_MCA_orte_leave_session_attached", "1".into()),
        // A task has a share of all cores. With binding, all jobs would use the first ones.
        ("OMPI_MCA_hwloc_base_binding_policy", "none".into()),
        ("OMPI_MCA_btl_vader_single_copy_mechanism", "none".into()),
        // The agent has already decided whether the task may be root, as it is in most images.
        ("OMPI_ALLOW_RUN_AS_ROOT", "1".into()),
        ("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1".into()),
        ("HYDRA_HOST_FILE", host_file("hosts.mpich", ":")?),
        ("HYDRA_LAUNCHER", "rsh".into()),
        ("HYDRA_LAUNCHER_EXEC", shell),
    ];
    if hosts.iter().any(|host| host.shares_memory) {
        // Members on one host would use the same names for their shared memory.
        variables.push(("OMPI_MCA_btl", "self,tcp".into()));
    }
    variables.extend(network_variables(hosts));
    Ok(variables)
}

fn host_lines(hosts: usize, separator: &str, slots: u32) -> String {
    let line = |rank| match rank {
        0 => format!("localhost{separator}{slots}\n"),
        _ => format!("{}{separator}{slots}\n", name(rank)),
    };
    (0..hosts).map(line).collect()
}

/// Restricts MPI to the interfaces that connect the members. It would otherwise also try bridges
/// for containers, which have the same address on every host.
fn network_variables(hosts: &[Host]) -> Variables {
    let names = hosts.iter().map(|host| host.interface.as_deref());
    let Some(mut names) = names.collect::<Option<BTreeSet<&str>>>() else {
        return Vec::new();
    };
    if names.len() > 1 {
        names.remove(LOOPBACK);
    }
    let list = OsString::from(Vec::from_iter(names.iter().copied()).join(","));
    let mut variables = vec![
        ("OMPI_MCA_oob_tcp_if_include", list.clone()),
        ("OMPI_MCA_btl_tcp_if_include", list.clone()),
        ("UCX_NET_DEVICES", list),
    ];
    if names.len() > 1 {
        // Each host lacks the interfaces of the others.
        variables.push(("UCX_WARN_INVALID_CONFIG", "n".into()));
    }
    if let Some(first) = hosts.first().and_then(|host| host.interface.as_deref()) {
        variables.push(("HYDRA_IFACE", first.into()));
    }
    variables
}

/// The network interface through which this host reaches one of `peers`. It is the loopback
/// interface only if all of them are loopback addresses. `None` for IPv6.
pub fn interface_to(peers: &[IpAddr]) -> Option<String> {
    let mut peers = peers.iter().map(IpAddr::to_canonical);
    match peers.find(|peer| !peer.is_loopback()) {
        None => Some(String::from(LOOPBACK)),
        Some(IpAddr::V4(peer)) => {
            let routes = std::fs::read_to_string("/proc/net/route").ok()?;
            best_route(&routes, u32::from_ne_bytes(peer.octets()))
        }
        Some(IpAddr::V6(_)) => None,
    }
}

/// The interface of the most specific route. `peer` is in network byte order, like the table.
fn best_route(routes: &str, peer: u32) -> Option<String> {
    let matching = routes.lines().filter_map(|line| {
        let columns: Vec<&str> = line.split_ascii_whitespace().collect();
        let destination = u32::from_str_radix(columns.get(1)?, 16).ok()?;
        let mask = u32::from_str_radix(columns.get(7)?, 16).ok()?;
        (peer & mask == destination).then(|| (mask.count_zeros(), columns[0]))
    });
    // Among equal routes, the kernel lists the preferred one first.
    let (_, interface) = matching.min_by_key(|(host_bits, _)| *host_bits)?;
    Some(interface.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_route_names_the_interface() {
        let routes = "Iface Destination Gateway Flags RefCnt Use Metric Mask\n\
                      eth0 00000000 0100000A 0003 0 0 0 00000000\n\
                      ib0 0000A8C0 00000000 0001 0 0 0 0000FFFF\n";
        assert_eq!(best_route(routes, 0x0701_A8C0).unwrap(), "ib0");
        assert_eq!(best_route(routes, 0x0700_000A).unwrap(), "eth0");
        assert_eq!(best_route("", 1), None);
    }

    #[test]
    fn mpi_uses_the_interfaces_of_all_members() {
        let list = |names: &[Option<&str>]| {
            let host = |name: &Option<&str>| Host {
                interface: name.map(str::to_owned),
                ..Host::default()
            };
            let hosts: Vec<Host> = names.iter().map(host).collect();
            let first = network_variables(&hosts).into_iter().next();
            first.map(|(_, list)| list.into_string().unwrap())
        };
        assert_eq!(list(&[Some("lo"), Some("lo")]).unwrap(), "lo");
        let mixed = [Some("eth0"), Some("lo"), Some("ens3")];
        assert_eq!(list(&mixed).unwrap(), "ens3,eth0");
        assert_eq!(list(&[Some("eth0"), None]), None);
    }
}
