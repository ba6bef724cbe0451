//! The messages that a master sends to libmesos' scheduler driver.
//!
//! The driver would also accept v1 events, but it removes the ID from the statuses in them, so a
//! scheduler could not acknowledge status updates explicitly.

use crate::Pid;
use crate::messages::{
    AuthenticationStep, ExecutorToFramework, ExitedExecutor, FrameworkError, FrameworkRegistered,
    ResourceOffers, StatusUpdate, StatusUpdateMessage,
};
use std::net::SocketAddr;
use tepui_mesos::protobuf::encode;
use tepui_mesos::reflect::Message;
use tepui_mesos::v1::scheduler::{Event, event};
use tepui_mesos::v1::{FrameworkId, TaskStatus};

/// One encoded message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ToDriver {
    name: &'static str,
    body: Vec<u8>,
}

fn pid_of(master: SocketAddr) -> String {
    format!("master@{master}")
}

impl ToDriver {
    fn new(name: &'static str, message: &impl Message) -> ToDriver {
        let body = encode(message);
        ToDriver { name, body }
    }

    /// The driver reports this error to its scheduler, and aborts.
    #[must_use]
    pub fn error(text: &str) -> ToDriver {
        let message = Some(text.to_owned());
        ToDriver::new("FrameworkError", &FrameworkError { message })
    }

    /// Builds a message of the authentication exchange with a driver. `name` is the message's type,
    /// such as `AuthenticationStep`, and `text` is its data.
    #[must_use]
    pub fn login(name: &'static str, text: Option<&str>) -> ToDriver {
        let data = text.map(str::to_owned);
        ToDriver::new(name, &AuthenticationStep { data })
    }

    /// Converts an event of `framework` to a message. `is_return` is true if this driver was
    /// subscribed before. Returns `None` for events that the driver does not support: heartbeats,
    /// inverse offers, and operation status updates.
    #[must_use]
    pub fn of_event(
        event: Event,
        framework: &FrameworkId,
        master: SocketAddr,
        is_return: bool,
    ) -> Option<ToDriver> {
        let framework_id = Some(framework.clone());
        Some(match event.r#type? {
            event::Type::Subscribed => {
                let name = match is_return {
                    true => "FrameworkReregistered",
                    false => "FrameworkRegistered",
                };
                let message = FrameworkRegistered {
                    framework_id,
                    master_info: event.subscribed?.master_info,
                };
                ToDriver::new(name, &message)
            }
            event::Type::Offers => {
                let offers = event.offers?.offers;
                // The driver needs a pid for each offer, to which it sends messages for executors.
                // Tepui's agents accept no libprocess messages, so give the master's pid: the
                // master forwards the messages.
                let pids = vec![pid_of(master); offers.len()];
                ToDriver::new("ResourceOffers", &ResourceOffers { offers, pids })
            }
            event::Type::Rescind => ToDriver::new("RescindResourceOffer", &event.rescind?),
            event::Type::Update => update(event.update?.status?, framework_id, master),
            event::Type::Message => {
                let from = event.message?;
                let message = ExecutorToFramework {
                    agent_id: from.agent_id,
                    framework_id,
                    executor_id: from.executor_id,
                    data: from.data,
                };
                ToDriver::new("ExecutorToFramework", &message)
            }
            event::Type::Failure => failure(event.failure?, framework_id),
            event::Type::Error => ToDriver::error(&event.error?.message?),
            _ => return None,
        })
    }

    /// The HTTP request that carries this message. The driver ignores the request unless `master`
    /// is exactly the address that the driver connected to.
    #[must_use]
    pub fn request(&self, master: SocketAddr, to: &Pid) -> Vec<u8> {
        let from = pid_of(master);
        let length = self.body.len();
        let head = format!(
            "POST /{}/mesos.internal.{}Message HTTP/1.1\r\nUser-Agent: libprocess/{from}\r\n\
             Libprocess-From: {from}\r\nConnection: Keep-Alive\r\nHost: {}\r\n\
             Content-Length: {length}\r\n\r\n",
            to.name, self.name, to.address
        );
        [head.as_bytes(), &self.body].concat()
    }
}

fn update(status: TaskStatus, framework_id: Option<FrameworkId>, master: SocketAddr) -> ToDriver {
    // Set the pid exactly when the status has an ID. The driver acknowledges an update that has
    // either of the two, and hides the ID from the scheduler if the pid is missing.
    let pid = status.uuid.as_ref().map(|_| pid_of(master));
    let update = Some(StatusUpdate {
        framework_id,
        executor_id: status.executor_id.clone(),
        agent_id: status.agent_id.clone(),
        timestamp: Some(status.timestamp.unwrap_or(0.0)),
        uuid: status.uuid.clone(),
        status: Some(status),
    });
    ToDriver::new("StatusUpdate", &StatusUpdateMessage { update, pid })
}

fn failure(failure: event::Failure, framework_id: Option<FrameworkId>) -> ToDriver {
    if failure.executor_id.is_none() {
        // The event and the message both have the agent as their first field.
        return ToDriver::new("LostSlave", &failure);
    }
    let message = ExitedExecutor {
        agent_id: failure.agent_id,
        framework_id,
        executor_id: failure.executor_id,
        status: Some(failure.status.unwrap_or(-1)),
    };
    ToDriver::new("ExitedExecutor", &message)
}
