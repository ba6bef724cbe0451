//! The stored settings, the problems that were announced, and the latest messages.

use crate::api::Request;
use crate::message::{Change, Message, Problem};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;
use serde::{Deserialize, Serialize};
use tepui_core::time::Wall;
use tepui_core::wire;

const RECEIVERS_MAX: usize = 8;
const SILENCES_MAX: usize = 32;
const NAME_BYTES_MAX: usize = 64;
const URL_BYTES_MAX: usize = 2_048;
const REASON_BYTES_MAX: usize = 200;
const DAY: u64 = 24 * 60 * 60;

/// The oldest messages are dropped beyond these limits.
const MESSAGES_MAX: usize = 100;
const MESSAGES_BYTES_MAX: usize = 200 << 10;

/// The form in which a receiver gets its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    /// A JSON object that lists the problems.
    Webhook,
    /// An incoming webhook of Slack or Mattermost.
    Slack,
    /// A topic of ntfy.
    Ntfy,
}

/// An address that gets messages.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receiver {
    /// Identifies it.
    pub name: String,
    /// A secret.
    pub url: String,
    /// The form of its messages.
    pub format: Format,
    /// Whether it gets no warnings.
    pub only_critical: bool,
    /// It has received all messages for it up to the one with this number.
    pub delivered: u64,
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Receiver").field(&self.name).finish()
    }
}

/// An address that the leader requests regularly, so that its owner notices a dead cluster.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ping {
    /// A secret.
    pub url: String,
    /// The time between two requests.
    pub every: Duration,
}

impl fmt::Debug for Ping {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Ping").field(&self.every).finish()
    }
}

/// A time in which new problems are not announced. Those that remain are announced at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    /// The conditions, or none for all.
    pub conditions: Vec<String>,
    /// When it ends.
    pub until: Wall,
    /// Why.
    pub reason: String,
}

/// Why a [`Request`] is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The name is empty, too long, or has other characters.
    #[error("A receiver's name must have 1 to {NAME_BYTES_MAX} letters, digits, or `- _ .`.")]
    Name,
    /// The URL is too long.
    #[error("An address can have at most {URL_BYTES_MAX} bytes.")]
    Url,
    /// The reason is too long.
    #[error("A reason can have at most {REASON_BYTES_MAX} bytes.")]
    Reason,
    /// A list is full.
    #[error("A cluster can have at most {0} {1}. Remove one first.")]
    TooMany(usize, &'static str),
    /// No receiver has this name.
    #[error("There is no receiver {0:.64}: see `tepui notify list`.")]
    NoReceiver(String),
    /// A time is out of range.
    #[error("{0}.")]
    Time(&'static str),
}

/// All that the masters store about notifications.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notifier {
    /// Who gets messages.
    pub receivers: Vec<Receiver>,
    /// The regular request, if there is one.
    pub ping: Option<Ping>,
    /// How long a warning, or the end of a problem, must last before it is announced.
    pub delay: Duration,
    silences: Vec<Silence>,
    /// The problems whose beginning was announced, and whose end was not.
    pub(crate) open: Vec<Change>,
    messages: Vec<Message>,
    pub(crate) last_number: u64,
}

impl Default for Notifier {
    fn default() -> Notifier {
        Notifier {
            receivers: Vec::new(),
            ping: None,
            delay: Duration::from_secs(60),
            silences: Vec::new(),
            open: Vec::new(),
            messages: Vec::new(),
            last_number: 0,
        }
    }
}

fn require(holds: bool, error: Error) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(error) }
}

fn span(seconds: u64, range: RangeInclusive<u64>, why: &'static str) -> Result<Duration, Error> {
    require(range.contains(&seconds), Error::Time(why))?;
    Ok(Duration::from_secs(seconds))
}

impl Notifier {
    /// Changes the settings. The caller has checked that addresses are URLs, and that conditions
    /// exist.
    ///
    /// # Errors
    /// If the request is invalid. Nothing is changed then.
    pub fn apply(&mut self, request: Request, now: Wall) -> Result<(), Error> {
        match request {
            Request::Add {
                name,
                url,
                format,
                only_critical,
            } => self.add_receiver(Receiver {
                name,
                url,
                format,
                only_critical,
                delivered: self.last_number,
            })?,
            Request::Remove(name) => {
                let index = self.receivers.iter().position(|one| one.name == name);
                self.receivers.remove(index.ok_or(Error::NoReceiver(name))?);
                if self.receivers.is_empty() {
                    // The leader stops checking, so the next receiver must be told everything.
                    self.open.clear();
                }
            }
            Request::Ping { url, every_seconds } => {
                require(url.len() <= URL_BYTES_MAX, Error::Url)?;
                let why = "The time between two pings must be from 5 seconds to 1 day";
                let every = span(every_seconds, 5..=DAY, why)?;
                self.ping = Some(Ping { url, every });
            }
            Request::StopPing => self.ping = None,
            Request::Delay(seconds) => {
                self.delay = span(seconds, 1..=DAY, "The delay must be from 1 second to 1 day")?;
            }
            Request::Silence {
                conditions,
                seconds,
                reason,
            } => {
                span(
                    seconds,
                    1..=30 * DAY,
                    "A silence must last from 1 second to 30 days",
                )?;
                let until = Wall(now.0.saturating_add_unsigned(seconds * 1_000));
                self.add_silence(
                    Silence {
                        conditions,
                        until,
                        reason,
                    },
                    now,
                )?;
            }
            Request::Unsilence => self.silences.clear(),
        }
        Ok(())
    }

    fn add_receiver(&mut self, receiver: Receiver) -> Result<(), Error> {
        let name = &receiver.name;
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_plain);
        require(is_name, Error::Name)?;
        require(receiver.url.len() <= URL_BYTES_MAX, Error::Url)?;
        if let Some(known) = self.receivers.iter_mut().find(|one| one.name == *name) {
            // A corrected address gets what the wrong one has missed.
            *known = Receiver {
                delivered: known.delivered,
                ..receiver
            };
            return Ok(());
        }
        require(
            self.receivers.len() < RECEIVERS_MAX,
            Error::TooMany(RECEIVERS_MAX, "receivers"),
        )?;
        self.receivers.push(receiver);
        Ok(())
    }

    fn add_silence(&mut self, mut silence: Silence, now: Wall) -> Result<(), Error> {
        require(silence.reason.len() <= REASON_BYTES_MAX, Error::Reason)?;
        silence.conditions.sort();
        silence.conditions.dedup();
        let others = self
            .silences(now)
            .filter(|one| one.conditions != silence.conditions);
        let mut silences = Vec::from_iter(others.cloned());
        require(
            silences.len() < SILENCES_MAX,
            Error::TooMany(SILENCES_MAX, "silences"),
        )?;
        silences.push(silence);
        self.silences = silences;
        Ok(())
    }

    /// The silences that have not ended.
    pub fn silences(&self, now: Wall) -> impl Iterator<Item = &Silence> {
        self.silences.iter().filter(move |one| now < one.until)
    }

    /// Whether the beginning of a problem is not announced now.
    #[must_use]
    pub fn is_silenced(&self, problem: &Problem, now: Wall) -> bool {
        let covers = |one: &Silence| {
            one.conditions.is_empty() || one.conditions.contains(&problem.condition)
        };
        self.silences(now).any(covers)
    }

    /// The latest messages, oldest first.
    #[must_use]
    pub fn messages(&self) -> &[Message] {
        &self.messages
    }

    /// Records the result of [`Watch::review`](crate::Watch::review). Store this before the message
    /// is sent.
    pub fn add_message(&mut self, message: Message) {
        for change in &message.changes {
            self.open
                .retain(|open| open.problem.key() != change.problem.key());
            if change.ended_at.is_none() {
                self.open.push(change.clone());
            }
        }
        self.last_number = message.number;
        self.messages.push(message);
        let mut bytes: usize = self.messages.iter().map(wire::encoded_len).sum();
        while self.messages.len() > MESSAGES_MAX
            || (bytes > MESSAGES_BYTES_MAX && self.messages.len() > 1)
        {
            bytes -= wire::encoded_len(&self.messages.remove(0));
        }
    }

    /// Records a message that a master has sent without a leader, so that its end is announced too.
    pub fn add_sent_message(&mut self, message: Message) {
        let previous = self.last_number;
        let receivers = self.receivers.iter();
        let are_current = Vec::from_iter(receivers.map(|one| self.undelivered(one).is_none()));
        self.add_message(Message {
            number: previous + 1,
            ..message
        });
        for (receiver, is_current) in self.receivers.iter_mut().zip(are_current) {
            if is_current {
                receiver.delivered = previous + 1;
            }
        }
    }

    /// All that `receiver` has not received yet, as one message.
    #[must_use]
    pub fn undelivered(&self, receiver: &Receiver) -> Option<Message> {
        let new = self
            .messages
            .iter()
            .filter(|one| one.number > receiver.delivered);
        let mut message = Message::combined(new)?;
        if receiver.only_critical {
            message.changes.retain(|change| change.problem.is_critical);
        }
        (!message.changes.is_empty()).then_some(message)
    }

    /// Records that the receiver `name` has accepted the message with this number.
    pub fn on_delivered(&mut self, name: &str, number: u64) {
        if let Some(receiver) = self.receivers.iter_mut().find(|one| one.name == name) {
            receiver.delivered = receiver.delivered.max(number);
        }
    }
}
