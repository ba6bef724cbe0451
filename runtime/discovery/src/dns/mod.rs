//! `tepui dns`: a name server for tasks, with the names of mesos-dns.

mod answer;
pub mod cluster;
mod datagram;
mod forward;
mod names;
mod server;
mod wire;
mod zone;

use crate::source::{self, Source};
use datagram::Datagrams;
use ipnet::IpNet;
use server::Clients;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use zone::{Settings, Zone};

/// The addresses that the internet does not route. A server that forwards for any client can be
/// used to flood others with its answers.
const PRIVATE: &str = "10.0.0.0/8,172.16.0.0/12,192.168.0.0/16,100.64.0.0/10,fc00::/7,\
                       127.0.0.0/8,::1,169.254.0.0/16,fe80::/10";

/// Flags of `tepui dns`.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "dns")]
#[command(rename_all = "snake_case")]
pub struct Flags {
    #[command(flatten)]
    source: source::Flags,
    /// The address to listen on.
    #[arg(long, default_value = "0.0.0.0")]
    ip: IpAddr,
    /// The port for UDP and TCP.
    #[arg(long, default_value_t = 53)]
    port: u16,
    /// The domain under which all names are served.
    #[arg(long, default_value = "mesos", value_parser = domain)]
    domain: String,
    /// How long clients may cache an answer.
    #[arg(long, value_name = "SECONDS", default_value_t = 5)]
    #[arg(value_parser = clap::value_parser!(u32).range(..=86_400))]
    ttl: u32,
    /// Name servers for all other domains: ip[:port][,..]. Without them, such queries are refused.
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', value_parser = resolver)]
    resolvers: Vec<SocketAddr>,
    /// The addresses or subnets of the clients whose queries are forwarded to --resolvers [default:
    /// private, loopback and link-local addresses].
    #[arg(long, value_name = "SUBNETS", value_delimiter = ',', value_parser = crate::subnet)]
    #[arg(default_value = PRIVATE, hide_default_value = true)]
    forward_for: Vec<IpNet>,
}

fn domain(text: &str) -> Result<String, String> {
    let domain = text.trim_end_matches('.').to_ascii_lowercase();
    match !domain.is_empty() && domain.len() <= 100 && names::dotted(&domain) == domain {
        true => Ok(domain),
        false => Err(String::from(
            "use up to 100 letters, digits, hyphens and dots",
        )),
    }
}

fn resolver(text: &str) -> Result<SocketAddr, String> {
    let plain = |_| text.parse().map(|ip| SocketAddr::new(ip, 53));
    let parsed = text.parse().or_else(plain);
    parsed.map_err(|_| String::from("use an IP address, such as 10.0.0.2 or 10.0.0.2:53"))
}

/// Answers queries until the future is dropped.
///
/// # Errors
/// If a flag is invalid, or the port cannot be used.
pub async fn run(flags: Flags) -> Result<(), crate::Error> {
    serve(flags).await.map_err(crate::Error::Dns)
}

async fn serve(flags: Flags) -> Result<(), String> {
    let mut source = Source::start(&flags.source)?;
    let address = SocketAddr::new(flags.ip, flags.port);
    let failed =
        |error| format!("cannot listen on {address}: {error}. Choose another --ip or --port");
    let udp = UdpSocket::bind(address).await.map_err(failed)?;
    let address = udp.local_addr().map_err(failed)?;
    let udp = Datagrams::new(udp).map_err(failed)?;
    let tcp = TcpListener::bind(address).await.map_err(failed)?;
    tracing::info!("answering for .{} on {address}", flags.domain);
    let settings = Settings {
        domain: flags.domain,
        ttl: flags.ttl,
    };
    let (publisher, zones) = watch::channel(Arc::new(Zone::unloaded(settings.clone())));
    let update = async {
        loop {
            let snapshot = source.next().await?;
            let settings = settings.clone();
            let built = tepui_spawn::spawn_blocking(move || Zone::new(settings, &snapshot)).await;
            publisher.send_replace(Arc::new(built.map_err(|error| error.to_string())?));
        }
    };
    let clients = Clients::Only(flags.forward_for);
    tokio::select! {
        () = server::serve(udp, tcp, zones, flags.resolvers, clients) => Ok(()),
        result = update => result,
    }
}

#[cfg(test)]
mod tests;
