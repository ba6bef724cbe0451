//! Lets a container reach the name server at the address of Docker's resolver, which many images
//! have in their configuration.

use crate::{Problem, file_problem, rules};
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use tepui_isolation::network::{Children, within};

/// Without this setting, the kernel does not route a packet from a loopback address elsewhere.
const ROUTE_LOCALNET: &str = "/proc/sys/net/ipv4/conf/all/route_localnet";

/// Redirects the queries for 127.0.0.11 in a container's network `namespace` to `name_server`.
/// The rules disappear with the namespace.
///
/// # Errors
/// If the namespace cannot be entered or changed.
pub fn redirect_docker_resolver(
    children: &dyn Children,
    namespace: &Path,
    name_server: Ipv4Addr,
) -> Result<(), Problem> {
    let table = include_str!("rules/resolver.nft");
    let script = format!("define NAME_SERVER = {name_server}\n{table}");
    let redirect = || {
        rules::commit(children, &script)?;
        let setting = Path::new(ROUTE_LOCALNET);
        fs::write(setting, "1").map_err(|error| file_problem(setting, &error))
    };
    within(namespace, redirect).map_err(|error| file_problem(namespace, &error))?
}
