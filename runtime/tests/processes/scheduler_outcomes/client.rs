//! A scheduler that uses either codec, and stores the events that it receives.

use crate::support::WAIT_TIMEOUT;
use crate::support::client::Exchange;
use crate::support::outcomes::{encoded, kinds, record};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};
use tepui_mesos::media::Codec;
use tepui_mesos::v1::scheduler::{Call, Event};

/// How long to wait when checking that no event arrives.
const SILENCE: Duration = Duration::from_millis(100);

/// A pseudo-event that marks the end of the stream.
pub const END: &str = "end of stream";

/// Sends a call to the scheduler API at `address`, with `stream` as its `Mesos-Stream-Id` if given.
pub fn send(address: &str, codec: Codec, stream: Option<&str>, call: &Value) -> Exchange {
    let mut headers = kinds(codec).to_vec();
    headers.extend(stream.map(|id| ("Mesos-Stream-Id", id)));
    let body = encoded::<Call>(codec, &call.to_string());
    Exchange::begin(address, "POST", "/api/v1/scheduler", &headers, &body)
}

/// The stream of events that a scheduler receives from the master after it has subscribed.
pub struct Stream {
    pub id: String,
    events: Receiver<Value>,
    offers: Vec<Value>,
    /// Events that arrived while another one was awaited, in order.
    kept: VecDeque<Value>,
}

impl Stream {
    pub fn open(exchange: Exchange, codec: Codec) -> Stream {
        assert_eq!(exchange.status, 200);
        assert_eq!(exchange.header("content-type"), Some(codec.media_type()));
        let id = exchange.header("mesos-stream-id").unwrap().to_owned();
        let events = exchange.events(match codec {
            Codec::Json => Exchange::event,
            Codec::Protobuf => |stream| record::<Event>(stream, Codec::Protobuf),
        });
        Stream {
            id,
            events,
            offers: Vec::new(),
            kept: VecDeque::new(),
        }
    }

    /// Pushes these events back, so that they are read next. This is needed because an executor's
    /// exit may be reported while the test is waiting for its task to finish.
    pub fn put_back(&mut self, events: Vec<Value>) {
        for event in events.into_iter().rev() {
            self.kept.push_front(event);
        }
    }

    fn take(&mut self, timeout: Duration) -> Option<Value> {
        let event = match self.events.recv_timeout(timeout) {
            Err(RecvTimeoutError::Disconnected) => json!({ "type": END }),
            event => event.ok()?,
        };
        match event["type"].as_str().unwrap() {
            "OFFERS" => {
                let offers = event["offers"]["offers"].as_array().unwrap();
                self.offers.extend(offers.iter().cloned());
            }
            "RESCIND" => {
                let gone = &event["rescind"]["offer_id"];
                self.offers.retain(|offer| offer["id"] != *gone);
            }
            _ => {}
        }
        Some(event)
    }

    /// The next event, without offers and heartbeats.
    pub fn next(&mut self) -> Value {
        if let Some(event) = self.kept.pop_front() {
            return event;
        }
        let began = Instant::now();
        while began.elapsed() < WAIT_TIMEOUT {
            match self.take(Duration::from_secs(1)) {
                Some(event) if event["type"] == "OFFERS" || event["type"] == "HEARTBEAT" => {}
                Some(event) => return event,
                None => {}
            }
        }
        panic!("no event comes");
    }

    /// Waits for the next event of any type, and returns it.
    pub fn first(&mut self) -> Value {
        self.take(WAIT_TIMEOUT).expect("an event comes")
    }

    /// Checks that nothing but offers and heartbeats arrives.
    pub fn is_silent(&mut self) {
        while let Some(event) = self.take(SILENCE) {
            let usual = event["type"] == "OFFERS" || event["type"] == "HEARTBEAT";
            assert!(usual, "{event} comes unexpected");
        }
    }

    /// Waits for an offer that satisfies `good`. Other offers are passed to `decline`.
    pub fn offer(&mut self, good: impl Fn(&Value) -> bool, decline: impl Fn(&Value)) -> Value {
        let began = Instant::now();
        while began.elapsed() < WAIT_TIMEOUT {
            while let Some(offer) = self.offers.pop() {
                if good(&offer) {
                    return offer;
                }
                decline(&offer);
            }
            if let Some(event) = self.take(Duration::from_secs(1)) {
                let usual = ["OFFERS", "HEARTBEAT", "RESCIND"].contains(&kind(&event));
                assert!(usual, "{event} comes before an offer");
            }
        }
        panic!("no such offer comes");
    }

    /// Returns one of the received offers, and waits up to `timeout` if there is none yet. `None`
    /// if no offer arrives.
    pub fn offer_within(&mut self, timeout: Duration) -> Option<Value> {
        let began = Instant::now();
        while self.offers.is_empty() && began.elapsed() < timeout {
            self.take(timeout);
        }
        self.offers.pop()
    }
}

pub fn kind(event: &Value) -> &str {
    event["type"].as_str().unwrap()
}
