//! The host files and the variables with which `mpirun` needs no flags.

use crate::directory::Directory;
use crate::frame::Host;
use crate::settings::{Settings, name};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

const LOOPBACK: &str = "lo";

/// The shortest prefix of a subnet that Open MPI is restricted to. A shorter one could include the
/// loopback address.
const PREFIX_BITS_MIN: u32 = 8;

/// Settings of Open MPI 4, each with its name in Open MPI 5. That release starts processes through
/// PRRTE, which ignores the old names. Without them, it would silently use only the first host.
const NAMES_IN_OPEN_MPI_5: [(&str, &str); 7] = [
    (
        "OMPI_MCA_orte_default_hostfile",
        "PRTE_MCA_prte_default_hostfile",
    ),
    ("OMPI_MCA_plm_rsh_agent", "PRTE_MCA_plm_ssh_agent"),
    (
        "OMPI_MCA_plm_rsh_no_tree_spawn",
        "PRTE_MCA_plm_ssh_no_tree_spawn",
    ),
    (
        "OMPI_MCA_plm_rsh_num_concurrent",
        "PRTE_MCA_plm_ssh_num_concurrent",
    ),
    (
        "OMPI_MCA_orte_leave_session_attached",
        "PRTE_MCA_prte_leave_session_attached",
    ),
    (
        "OMPI_MCA_hwloc_base_binding_policy",
        "PRTE_MCA_hwloc_default_binding_policy",
    ),
    ("OMPI_MCA_oob_tcp_if_include", "PRTE_MCA_prte_if_include"),
];

type Variables = Vec<(&'static str, OsString)>;

/// Writes the host files, and returns the variables for the script. `hosts` has all members, in
/// order. `addresses` are those through which the members are connected.
pub fn prepare(
    settings: &Settings,
    directory: &Directory,
    hosts: &[Host],
    addresses: &[IpAddr],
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
        // Attached daemons count as still starting, and Open MPI starts only 128 at a time.
        (
            "OMPI_MCA_plm_rsh_num_concurrent",
            hosts.len().to_string().into(),
        ),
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
    variables.extend(network_variables(hosts, addresses));
    for (old, new) in NAMES_IN_OPEN_MPI_5 {
        if let Some((_, value)) = variables.iter().find(|(name, _)| *name == old) {
            variables.push((new, value.clone()));
        }
    }
    Ok(variables)
}

/// Whether the job's own variables take the place of the variable `name`.
pub fn is_overridden(name: &str, is_set: impl Fn(&str) -> bool) -> bool {
    // Open MPI fails if interfaces are both included and excluded.
    is_set(name) || is_set(&name.replace("_if_include", "_if_exclude"))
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
fn network_variables(hosts: &[Host], addresses: &[IpAddr]) -> Variables {
    let names = hosts.iter().map(|host| host.interface.as_deref());
    let Some(mut names) = names.collect::<Option<BTreeSet<&str>>>() else {
        return Vec::new();
    };
    if names.len() > 1 {
        names.remove(LOOPBACK);
    }
    let list = Vec::from_iter(names.iter().copied()).join(",");
    let mut variables: Variables = vec![("UCX_NET_DEVICES", list.clone().into())];
    let for_open_mpi = if names.len() > 1 {
        // Each host lacks the interfaces of the others. UCX only warns of that, but Open MPI fails.
        variables.push(("UCX_WARN_INVALID_CONFIG", "n".into()));
        common_subnet(addresses)
    } else {
        Some(list)
    };
    if let Some(included) = for_open_mpi {
        variables.push(("OMPI_MCA_oob_tcp_if_include", included.clone().into()));
        variables.push(("OMPI_MCA_btl_tcp_if_include", included.into()));
    }
    if let Some(first) = hosts.first().and_then(|host| host.interface.as_deref()) {
        // Only the first host looks this up. Without it, the others would connect to `localhost`.
        variables.push(("HYDRA_IFACE", first.into()));
    }
    variables
}

/// The smallest IPv4 subnet with all `addresses` except loopback ones, in CIDR notation.
fn common_subnet(addresses: &[IpAddr]) -> Option<String> {
    let numbers = addresses
        .iter()
        .filter_map(|address| match address.to_canonical() {
            IpAddr::V4(address) if !address.is_loopback() => Some(address.to_bits()),
            _ => None,
        });
    let numbers: BTreeSet<u32> = numbers.collect();
    let lowest = numbers.first()?;
    let bits = (lowest ^ numbers.last()?).leading_zeros();
    if bits < PREFIX_BITS_MIN {
        return None;
    }
    let network = Ipv4Addr::from_bits(lowest & (u32::MAX << (u32::BITS - bits)));
    Some(format!("{network}/{bits}"))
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

    /// The value of a variable for members with these interfaces and addresses.
    fn value(name: &str, interfaces: &[Option<&str>], addresses: &[&str]) -> Option<OsString> {
        let host = |interface: &Option<&str>| Host {
            interface: interface.map(str::to_owned),
            ..Host::default()
        };
        let hosts: Vec<Host> = interfaces.iter().map(host).collect();
        let addresses: Vec<IpAddr> = addresses.iter().map(|text| text.parse().unwrap()).collect();
        let mut variables = network_variables(&hosts, &addresses).into_iter();
        variables
            .find(|(own, _)| *own == name)
            .map(|(_, value)| value)
    }

    #[test]
    fn mpi_uses_the_interfaces_of_all_members() {
        let list = |interfaces: &[Option<&str>]| value("UCX_NET_DEVICES", interfaces, &[]);
        assert_eq!(list(&[Some("lo"), Some("lo")]).unwrap(), "lo");
        let mixed = [Some("eth0"), Some("lo"), Some("ens3")];
        assert_eq!(list(&mixed).unwrap(), "ens3,eth0");
        assert_eq!(list(&[Some("eth0"), None]), None);
        assert_eq!(value("HYDRA_IFACE", &mixed, &[]).unwrap(), "eth0");
    }

    #[test]
    fn open_mpi_gets_a_subnet_if_the_interfaces_have_different_names() {
        let name = "OMPI_MCA_btl_tcp_if_include";
        let near = ["10.1.2.9", "127.0.0.1", "10.1.3.4", "10.1.2.200"];
        let same = [Some("eth0"), Some("lo"), Some("eth0")];
        assert_eq!(value(name, &same, &near).unwrap(), "eth0");
        let mixed = [Some("eth0"), Some("ens3")];
        assert_eq!(value(name, &mixed, &near).unwrap(), "10.1.2.0/23");
        assert_eq!(value(name, &mixed, &["10.0.0.1", "192.168.0.1"]), None);
    }

    #[test]
    fn the_variables_of_the_job_take_precedence() {
        let is_set = |name: &str| ["SHELL", "OMPI_MCA_btl_tcp_if_exclude"].contains(&name);
        assert!(is_overridden("SHELL", is_set));
        assert!(is_overridden("OMPI_MCA_btl_tcp_if_include", is_set));
        assert!(!is_overridden("OMPI_MCA_oob_tcp_if_include", is_set));
    }
}
