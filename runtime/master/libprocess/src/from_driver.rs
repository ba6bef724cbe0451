//! The messages that libmesos' scheduler driver sends to a master.

use crate::messages::{AuthenticationStep, Call, ExecutorToFramework};
use tepui_core::message::Reject;
use tepui_mesos::convert::scheduler::{Called, call_to_core};
use tepui_mesos::protobuf::{ProtobufError, decode};
use tepui_mesos::v1::scheduler::{self as v1, call};

/// The prefix of the path of every message to a master.
pub const PATH_START: &str = "/master/mesos.";

/// The messages that a master accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum MessageName {
    Call,
    FrameworkToExecutor,
    DeactivateFramework,
    /// Also stands for `ReregisterFramework`. Drivers before Mesos 0.24 send these two messages
    /// instead of a `SUBSCRIBE` call.
    RegisterFramework,
    Authenticate,
    AuthenticationStart,
    AuthenticationStep,
}

impl MessageName {
    /// The message with this path. `None` for other messages, such as those of Mesos' agents.
    #[must_use]
    pub fn of_path(path: &str) -> Option<MessageName> {
        let name = path.strip_prefix(PATH_START)?;
        if name == "scheduler.Call" {
            return Some(MessageName::Call);
        }
        let name = name.strip_prefix("internal.")?.strip_suffix("Message")?;
        Some(match name {
            "FrameworkToExecutor" => MessageName::FrameworkToExecutor,
            "DeactivateFramework" => MessageName::DeactivateFramework,
            "RegisterFramework" | "ReregisterFramework" => MessageName::RegisterFramework,
            "Authenticate" => MessageName::Authenticate,
            "AuthenticationStart" => MessageName::AuthenticationStart,
            "AuthenticationStep" => MessageName::AuthenticationStep,
            _ => return None,
        })
    }

    /// Whether the message is a part of a login.
    #[must_use]
    pub const fn is_login(self) -> bool {
        use MessageName::{Authenticate, AuthenticationStart, AuthenticationStep};
        matches!(
            self,
            Authenticate | AuthenticationStart | AuthenticationStep
        )
    }
}

/// A message, with its call converted and checked as in the HTTP API.
#[derive(Debug, PartialEq)]
#[allow(missing_docs)]
pub enum FromDriver {
    /// A `SUBSCRIBE` call. With `force`, the driver takes over from another scheduler that is
    /// subscribed for the same framework.
    Subscribe {
        called: Result<Called, Reject>,
        force: bool,
    },
    UpdateFramework(Result<Called, Reject>),
    Call(Result<Called, Reject>),
    /// The driver was aborted.
    Deactivate,
    /// The driver is so old that it sends legacy messages instead of calls.
    TooOld,
    /// One step of a login. The string is the scheduler's pid, the authentication mechanism, or the
    /// response to the challenge.
    Login(String),
}

impl FromDriver {
    /// Decodes the body of a message, within the bounds of [`tepui_mesos::limits`].
    ///
    /// # Errors
    /// If the body is not the protobuf of that message.
    pub fn read(name: MessageName, body: &[u8]) -> Result<FromDriver, ProtobufError> {
        Ok(match name {
            MessageName::Call => read_call(body)?,
            MessageName::FrameworkToExecutor => {
                let message: ExecutorToFramework = decode(body)?;
                FromDriver::Call(call_to_core(&v1::Call {
                    framework_id: message.framework_id,
                    r#type: Some(call::Type::Message),
                    message: Some(call::Message {
                        agent_id: message.agent_id,
                        executor_id: message.executor_id,
                        data: message.data,
                    }),
                    ..v1::Call::default()
                }))
            }
            // The sender's pid already identifies the framework.
            MessageName::DeactivateFramework => FromDriver::Deactivate,
            MessageName::RegisterFramework => FromDriver::TooOld,
            _ => FromDriver::Login(decode::<AuthenticationStep>(body)?.data.unwrap_or_default()),
        })
    }
}

fn read_call(body: &[u8]) -> Result<FromDriver, ProtobufError> {
    let head: Call = decode(body)?;
    if head.r#type != Some(call::Type::Subscribe) {
        let called = call_to_core(&decode(body)?);
        return Ok(match head.r#type {
            Some(call::Type::UpdateFramework) => FromDriver::UpdateFramework(called),
            _ => FromDriver::Call(called),
        });
    }
    let force = head.subscribe.as_ref().and_then(|one| one.force);
    let subscribe = head.subscribe.map(|one| call::Subscribe {
        framework_info: one.framework_info,
        suppressed_roles: one.suppressed_roles,
        offer_constraints: one.offer_constraints,
    });
    let called = call_to_core(&v1::Call {
        framework_id: head.framework_id,
        r#type: head.r#type,
        subscribe: subscribe.map(Box::new),
        ..v1::Call::default()
    });
    Ok(FromDriver::Subscribe {
        called,
        force: force.unwrap_or(false),
    })
}
