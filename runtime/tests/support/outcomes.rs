//! Generates the documentation's tables of API calls and their outcomes. The tests do this by
//! sending every call in both JSON and protobuf.

use super::client::Exchange;
use super::{table, until};
use serde_json::Value;
use tepui_mesos::json;
use tepui_mesos::media::Codec;
use tepui_mesos::reflect::Message;

/// The codecs in which every call is made.
pub const CODECS: [Codec; 2] = [Codec::Json, Codec::Protobuf];

/// One step of a test: an API call, and the outcome that is expected for it.
pub struct Step {
    /// The name of the case that this step tests.
    pub name: &'static str,
    /// The call, as JSON.
    pub call: String,
    /// The HTTP status that the response to the call must have.
    pub status: u16,
    /// What its response must contain, as JSON.
    pub contains: Vec<String>,
    /// Whether the test repeats the call until the response has the expected `status` and
    /// `contains`.
    pub settles: bool,
}

/// Builds a test step: a call, the HTTP status that it must return, and what its response must
/// contain.
pub fn step(name: &'static str, call: &str, status: u16, contains: &[&str]) -> Step {
    Step {
        name,
        call: call.to_owned(),
        status,
        contains: contains.iter().map(|part| (*part).to_owned()).collect(),
        settles: false,
    }
}

/// Marks `step` so that its call is repeated until it has the expected outcome.
pub fn settles(step: Step) -> Step {
    Step {
        settles: true,
        ..step
    }
}

/// A table of the outcomes of API calls. For each of the two codecs, it has one row per call and
/// test case.
pub struct Table {
    head: &'static str,
    rows: [Vec<[String; 3]>; 2],
}

impl Table {
    /// Creates a table without rows. `head` is the start of its page.
    pub fn new(head: &'static str) -> Table {
        Table {
            head,
            rows: [Vec::new(), Vec::new()],
        }
    }

    /// Adds the outcome of one call.
    pub fn row(&mut self, codec: Codec, call: &str, case: &str, outcome: &str) {
        let row = [call, case, outcome].map(|cell| cell.trim().to_owned());
        let at = usize::from(codec == Codec::Protobuf);
        self.rows[at].push(row);
    }

    /// Makes the calls in one codec. `general` replaces the parts of a response that differ between
    /// runs, such as ids.
    pub fn steps<C: Message, R: Message>(
        &mut self,
        (address, path): (&str, &str),
        codec: Codec,
        steps: &[Step],
        general: &dyn Fn(&str) -> String,
    ) {
        for step in steps {
            let run = || speak::<C, R>(address, path, codec, &step.call);
            let (status, body) = match step.settles {
                false => run(),
                true => until(step.name, || {
                    let outcome = run();
                    (outcome.0 == step.status).then_some(outcome)
                }),
            };
            let name = step.name;
            let call = &step.call;
            assert_eq!(status, step.status, "{name} ({codec:?}): {call}: {body}");
            for part in &step.contains {
                let found = body.contains(part);
                assert!(found, "{name} ({codec:?}): {part} not in {body}");
            }
            let kind: Value = serde_json::from_str(call).unwrap();
            let text = if status >= 400 {
                general(&body)
            } else {
                String::new()
            };
            let kind = format!("`{}`", kind["type"].as_str().unwrap_or("-"));
            self.row(codec, &kind, name, &format!("{status} {text}"));
        }
    }

    /// Checks that both codecs had the same outcomes, and that the manual's page and data file
    /// `name` contain them. With `TEPUI_REWRITE=1` it writes these instead.
    pub fn finish(self, name: &str) {
        let [json, protobuf] = &self.rows;
        assert_eq!(json.len(), protobuf.len());
        for (row, other) in json.iter().zip(protobuf) {
            assert_eq!(row, other, "the codecs disagree");
        }
        let calls = table::kept_cases(name, ["call or event", "case", "outcome"], json);
        table::kept(&format!("{name}.md"), &format!("{}{calls}", self.head));
    }
}

/// Sends a call. Returns the status, and the response as JSON or text.
pub fn speak<C: Message, R: Message>(
    address: &str,
    path: &str,
    codec: Codec,
    call: &str,
) -> (u16, String) {
    let body = encoded::<C>(codec, call);
    let mut exchange = Exchange::begin(address, "POST", path, &kinds(codec), &body);
    let bytes = exchange.rest();
    let text = String::from_utf8_lossy(&bytes).into_owned();
    if exchange.status != 200 || bytes.is_empty() || codec == Codec::Json {
        return (exchange.status, text);
    }
    assert_eq!(exchange.header("content-type"), Some(codec.media_type()));
    let read: R = codec.decode(&bytes).unwrap();
    (200, String::from_utf8(json::encode(&read)).unwrap())
}

/// Converts a call from JSON to the format in which it is sent.
pub fn encoded<C: Message>(codec: Codec, call: &str) -> Vec<u8> {
    match codec {
        Codec::Json => call.as_bytes().to_vec(),
        Codec::Protobuf => codec.encode(&json::decode::<C>(call.as_bytes()).unwrap()),
    }
}

/// The `Content-Type` and `Accept` headers for a non-streaming call in `codec`.
pub fn kinds(codec: Codec) -> [(&'static str, &'static str); 2] {
    ["Content-Type", "Accept"].map(|name| (name, codec.media_type()))
}

/// The next record of a stream, as JSON; `None` at the end.
pub fn record<R: Message>(stream: &mut Exchange, codec: Codec) -> Option<Value> {
    let read: R = codec.decode(&stream.next_record()?).unwrap();
    serde_json::from_slice(&json::encode(&read)).ok()
}
