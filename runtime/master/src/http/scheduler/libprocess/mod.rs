//! Serves schedulers that are linked with Mesos' native libmesos. This module translates between
//! their libprocess messages and the subscriptions of the HTTP API, so the core cannot tell the two
//! apart.
//!
//! Each pid has a tokio task with an inbox, which runs either a [`login`] or the [`session`] of a
//! scheduler. These messages bypass the authentication gate, because they carry no credential.

mod inbound;
mod link;
mod login;
mod refusals;
mod session;

pub use refusals::Refusals;

use super::SchedulerHttp;
use crate::http::api::Mirror;
use crate::http::leader::LeaderView;
use crate::http::master::MasterHttp;
use crate::http::operator::Requests;
use crate::security::{AccessManager, networks};
use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use clap::Args;
use hyper::body::Bytes;
use parking_lot::Mutex;
use refusals::Cause;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use tepui_core::access::Mode;
use tepui_http::secure::Arrival;
use tepui_libprocess::{MessageName, Pid};
use tepui_process::access::{Credential, owner};
use tepui_process::cli::flags::Listen;
use tepui_process::cli::mesos_files::MesosFiles;
use tepui_process::http::reply::{empty, text};
use tokio::sync::mpsc;

/// The answer to a libprocess message that is not served.
pub const NOT_SERVED: &str = "A master serves only Mesos' v1 HTTP API, at /api/v1/scheduler, and \
    with --libprocess the messages of libmesos' scheduler driver, without TLS.";

/// The maximum number of concurrent schedulers and logins. Each has one connection from the master.
const PIDS_MAX: usize = 1_024;

/// The maximum number of schedulers and logins per IP, so that a single host cannot lock out all
/// others.
const PIDS_OF_HOST_MAX: usize = 256;

/// The capacity of each pid's inbox. While the inbox is full, nothing more is read from the
/// driver's connection.
const INBOX_MAX: usize = 16;

/// The size limit for login messages. In a secure cluster it also applies to all messages of a
/// scheduler that has not logged in yet.
const LOGIN_BYTES_MAX: usize = 4 << 10;

/// The flags for schedulers with the real libmesos.
#[derive(Clone, Debug, Args)]
pub struct LibprocessFlags {
    /// Accept schedulers that use Mesos' native libmesos. The master connects back to each of them,
    /// without TLS.
    #[arg(
        long,
        env = "TEPUI_LIBPROCESS",
        action = clap::ArgAction::Set,
        num_args = 0..=1,
        default_missing_value = "true",
        default_value_t = false
    )]
    pub libprocess: bool,
    /// The networks in which those schedulers may run, as in 10.0.3.0/24,10.0.4.7 [default: all
    /// that an insecure cluster admits, none in a secure one].
    #[arg(long = "libprocess_networks", env = "TEPUI_LIBPROCESS_NETWORKS")]
    #[arg(value_name = "NETWORKS", value_delimiter = ',', value_parser = network)]
    pub libprocess_networks: Vec<String>,
}

fn network(text: &str) -> Result<String, &'static str> {
    let found = networks::parse(text).map(|_| text.to_owned());
    found.ok_or("it must be ADDRESS or ADDRESS/BITS, as in 10.0.3.0/24")
}

/// The state that is shared by all connections from libprocess scheduler drivers, and by the tokio
/// tasks that handle them.
pub struct Translator {
    flags: LibprocessFlags,
    listen: Listen,
    api: SchedulerHttp,
    manager: AccessManager,
    /// The Mesos-format credentials file, if one is configured.
    files: Option<Arc<MesosFiles>>,
    mirror: Mirror,
    requests: Requests,
    inboxes: Mutex<BTreeMap<Pid, Inbox>>,
}

struct Inbox {
    /// The sender of the inbox. It is closed when the tokio task has finished.
    sender: mpsc::Sender<Delivery>,
    has_logged_in: bool,
}

/// An item that waits in the inbox of a driver's session.
enum Delivery {
    /// A message from the driver. Its body stays encoded while it waits, so that it still counts
    /// towards the memory budget for request bodies.
    Message(MessageName, Bytes),
    /// The scheduler's login has succeeded. An insecure cluster checks no credential.
    LoggedIn(Option<Credential>),
}

/// A driver's pid, and the details of how the driver connected to this master.
#[derive(Clone)]
struct Driver {
    translator: Arc<Translator>,
    pid: Pid,
    arrival: Arrival,
    /// The address under which the driver knows this master.
    master: SocketAddr,
}

impl Translator {
    /// Creates the translator. Its tasks start only when [`Translator::serve`] receives messages.
    #[must_use]
    pub fn new(
        flags: LibprocessFlags,
        listen: Listen,
        api: SchedulerHttp,
        master: &MasterHttp,
        files: Option<Arc<MesosFiles>>,
    ) -> Arc<Translator> {
        Arc::new(Translator {
            flags,
            listen,
            api,
            manager: master.security.clone(),
            files,
            mirror: master.mirror.clone(),
            requests: master.requests.clone(),
            inboxes: Mutex::default(),
        })
    }

    fn is_secure(&self) -> bool {
        self.api.guard.gate.mode() == Mode::Secure
    }

    fn leads(&self) -> bool {
        self.api.leader.view() == LeaderView::ThisMaster
    }

    fn admits(&self, ip: IpAddr) -> bool {
        match &self.flags.libprocess_networks[..] {
            [] => !self.is_secure(),
            named => named.iter().any(|one| networks::contains(one, ip)),
        }
    }

    /// Whether a request can be from a driver that this master serves.
    fn is_served(&self, ip: IpAddr, headers: &HeaderMap) -> bool {
        self.flags.libprocess && self.admits(ip) && sender(headers, ip).is_some()
    }

    /// The size limit for a message from `pid`. A secure cluster allows large bodies only after a
    /// login, because they could use up the memory that all requests share.
    fn bytes_max(&self, name: MessageName, pid: &Pid) -> usize {
        let is_known = |one: &Inbox| one.has_logged_in && !one.sender.is_closed();
        let is_trusted = !self.is_secure() || self.inboxes.lock().get(pid).is_some_and(is_known);
        match is_trusted && !name.is_login() {
            true => self.api.bodies.bytes_max(),
            false => LOGIN_BYTES_MAX,
        }
    }

    /// Handles one message. The driver does not read the response, so refusals are also recorded
    /// for operators.
    async fn receive(self: Arc<Self>, arrival: Arrival, head: Parts, body: Body) -> Response {
        let ip = arrival.from.ip().to_canonical();
        let name = MessageName::of_path(head.uri.path());
        let pid = sender(&head.headers, ip);
        if !self.is_secure()
            && let Err(owner::NotAdmitted(why)) = owner::admit(&arrival).await
        {
            if pid.is_some() {
                refusals::note(&self.mirror, ip, Cause::Stranger, &why);
            }
            return text(StatusCode::FORBIDDEN, format!("{why}\n"));
        }
        let refuse = |cause: Cause| {
            // Record the refusal only for a driver. A client without a pid is not a driver, and
            // reads the reason in the response.
            let is_new = pid.is_some() && refusals::note(&self.mirror, ip, cause, "");
            let why = format!("{}.\n{NOT_SERVED}\n", cause.sentence(ip));
            if !self.is_secure() {
                return text(StatusCode::BAD_REQUEST, why);
            }
            if is_new {
                self.audit(&arrival, "message", &cause.sentence(ip));
            }
            text(StatusCode::UNAUTHORIZED, why)
        };
        let (name, pid) = match (name, &pid) {
            (None, _) => return refuse(Cause::Unsupported),
            _ if !self.flags.libprocess => return refuse(Cause::Off),
            _ if !self.admits(ip) => return refuse(Cause::Network),
            (_, None) => return refuse(Cause::Unsupported),
            (Some(name), Some(pid)) => (name, pid.clone()),
        };
        let bodies = &self.api.bodies;
        let bytes_max = self.bytes_max(name, &pid);
        let reading = bodies.read_within(body, bytes_max, super::BODY_TIMEOUT);
        let body = match reading.await {
            Ok(body) => body,
            Err(answer) => {
                refusals::note(&self.mirror, ip, Cause::Rejected, answer.status().as_str());
                return answer;
            }
        };
        // libprocess has no redirects. The driver tries again, and this master may lead by then.
        if !self.leads() {
            refusals::note(&self.mirror, ip, Cause::NotLeading, "");
            return text(
                StatusCode::SERVICE_UNAVAILABLE,
                "This master does not lead.\n",
            );
        }
        // Prefer the advertised address to the socket's local address, because behind NAT the local
        // address is not the one that the driver connected to.
        let to = arrival.to;
        let listen = &self.listen;
        let master = SocketAddr::new(
            listen.advertise_ip.unwrap_or(to.ip().to_canonical()),
            listen.advertise_port.unwrap_or(to.port()),
        );
        let driver = Driver {
            translator: self,
            pid,
            arrival,
            master,
        };
        empty(match driver.deliver(Delivery::Message(name, body)).await {
            true => StatusCode::ACCEPTED,
            false => StatusCode::SERVICE_UNAVAILABLE,
        })
    }

    /// Writes a refusal to the audit log.
    fn audit(&self, arrival: &Arrival, what: &str, why: &str) {
        let gate = &self.api.guard.gate;
        let request = format!("libprocess {what}");
        let status = StatusCode::UNAUTHORIZED;
        gate.audit(&gate.anonymous(arrival), &request, status, Some(why));
    }
}

fn sender(headers: &HeaderMap, ip: IpAddr) -> Option<Pid> {
    let text = |name| headers.get(name)?.to_str().ok();
    let older = || text("user-agent")?.strip_prefix("libprocess/");
    Pid::read(text("libprocess-from").or_else(older)?, ip)
}

impl Driver {
    /// Passes `delivery` to the session of its pid. Returns false if that pid has no session.
    async fn deliver(&self, delivery: Delivery) -> bool {
        match self.inbox(&delivery) {
            Some(inbox) => inbox.send(delivery).await.is_ok(),
            None => false,
        }
    }

    /// The inbox of this pid. Starts the pid's task if `first` is a valid first message.
    fn inbox(&self, first: &Delivery) -> Option<mpsc::Sender<Delivery>> {
        let mut inboxes = self.translator.inboxes.lock();
        let has_logged_in = matches!(first, Delivery::LoggedIn(Some(_)));
        if let Some(inbox) = inboxes.get_mut(&self.pid)
            && !inbox.sender.is_closed()
        {
            inbox.has_logged_in |= has_logged_in;
            return Some(inbox.sender.clone());
        }
        let is_login = match first {
            Delivery::Message(MessageName::Authenticate, _) => true,
            // The login has timed out. The driver will start another one.
            Delivery::Message(name, _) if name.is_login() => return None,
            _ => false,
        };
        inboxes.retain(|_, inbox| !inbox.sender.is_closed());
        let ip = self.pid.address().ip();
        let of_host = inboxes.keys().filter(|pid| pid.address().ip() == ip);
        if inboxes.len() >= PIDS_MAX || of_host.count() >= PIDS_OF_HOST_MAX {
            self.note(Cause::TooMany, "");
            return None;
        }
        let (sender, deliveries) = mpsc::channel(INBOX_MAX);
        match is_login {
            true => tepui_spawn::spawn(login::run(self.clone(), deliveries)),
            false => tepui_spawn::spawn(session::run(self.clone(), deliveries)),
        };
        let inbox = Inbox {
            sender: sender.clone(),
            has_logged_in,
        };
        inboxes.insert(self.pid.clone(), inbox);
        Some(sender)
    }

    fn note(&self, cause: Cause, detail: &str) {
        let ip = self.pid.address().ip();
        refusals::note(&self.translator.mirror, ip, cause, detail);
    }

    /// Describes the connection and its credential for the gate. A CRAM-MD5 login never sends the
    /// secret over the network, so `--libprocess_networks` applies instead of the networks that
    /// `tepui security plain` allows.
    fn proof(&self, credential: Option<Credential>) -> (Arrival, Option<Credential>) {
        let arrival = Arrival {
            is_tls: credential.is_some(),
            ..self.arrival.clone()
        };
        (arrival, credential)
    }
}
