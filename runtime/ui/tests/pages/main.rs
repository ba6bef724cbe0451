//! Tests all pages on sample clusters, without a browser.

mod access;
mod claims;
mod crawl;
mod data;
mod editor;
mod forms;
mod holds;
mod html;
mod log;
mod named_volumes;
mod operations;
mod queue;
mod rights;
mod rollouts;
mod room;
mod schedulers;
mod usage;

use tepui_api::act::RoomAnswer;
use tepui_api::model::Cluster;
use tepui_api::rights::{AllowAll, Caller, Policy};
use tepui_api::routes::Method;
use tepui_api::time::Moment;
use tepui_api::view::{Fit, Why};
use tepui_api::{Answer, Entry, Given, Need, Request, Response, Text, sample};
use tepui_ui::answer;

/// An HTTP request that a test sends to the web UI's handlers.
#[derive(Clone, Copy)]
struct TestRequest<'a> {
    method: Method,
    /// Path and query.
    address: &'a str,
    body: &'a str,
    policy: &'a dyn Policy,
    /// The result of the capacity check. If it is `None`, a preview asks the server to run the
    /// check.
    room: Option<&'a RoomAnswer>,
}

static NO_SENTENCE: RoomAnswer = RoomAnswer {
    fits: None,
    cannot_tell: false,
    sentence: None,
    each: Vec::new(),
};

impl<'a> TestRequest<'a> {
    fn get(address: &'a str) -> TestRequest<'a> {
        TestRequest {
            method: Method::Get,
            address,
            body: "",
            policy: &AllowAll,
            room: Some(&NO_SENTENCE),
        }
    }

    fn post(address: &'a str, body: &'a str) -> TestRequest<'a> {
        TestRequest {
            method: Method::Post,
            body,
            ..TestRequest::get(address)
        }
    }

    fn send(self, cluster: &Cluster, given: Option<&Given>) -> Answer {
        let (path, query) = self.address.split_once('?').unwrap_or((self.address, ""));
        let request = Request {
            method: self.method,
            path,
            query,
            body: self.body,
            accept_json: false,
            now: sample::NOW,
            caller: &Caller::default(),
            policy: self.policy,
            given,
            room: self.room,
        };
        answer(cluster, &request)
    }

    /// Returns the final response. Operations that need a server get sample results.
    fn answer(self, cluster: &Cluster) -> Response {
        match self.send(cluster, None) {
            Answer::Needs(Need::Calls(_)) => schedulers::exchange(self, cluster, sample::reply).0,
            Answer::Needs(Need::Requests(_)) => access::exchange(self, cluster, access::reply).0,
            Answer::Needs(Need::Sandboxes(sought)) => {
                let mut cluster = cluster.clone();
                let given = Given::Recalled(sample::recall(&mut cluster, &sought));
                self.finish(&cluster, self.send(&cluster, Some(&given)))
            }
            other => self.finish(cluster, other),
        }
    }

    fn finish(self, cluster: &Cluster, answer: Answer) -> Response {
        match answer {
            Answer::Done(response) => response,
            Answer::Needs(need) => match self.send(cluster, given(&need).as_ref()) {
                Answer::Done(response) => response,
                // Return an empty response for requests such as streams and downloads. The server
                // answers these itself, without calling the page a second time.
                Answer::Needs(_) => Response::new(200, "text/plain", Vec::new()),
            },
        }
    }
}

/// Returns a sample result for a server operation. Its strings are malicious, to test escaping.
fn given(need: &Need) -> Option<Given> {
    let hostile = "<script>alert(1)</script>\u{202e}\0".to_string();
    Some(match need {
        Need::Stream { .. } | Need::Download(_) | Need::Calls(_) | Need::Requests(_) => {
            return None;
        }
        Need::Directory(_) => Given::Directory(Ok(vec![Entry {
            name: hostile,
            is_directory: false,
            size: u64::MAX,
            changed_at: Moment(u64::MAX),
        }])),
        Need::Part { .. } => Given::Part(Ok(Text {
            offset: 70_000,
            length: 26,
            size: 70_026,
            times: Vec::new(),
            text: hostile,
        })),
        Need::Outputs(queries) => Given::Outputs(log::outputs(queries, |_| &hostile)),
        Need::Terminal(_) => return None,
        Need::Sandboxes(_) => Given::Recalled(0),
        Need::Act(_) => Given::Acted(Ok(hostile)),
        Need::Cancel { .. } => Given::Cancelled(Ok(())),
        Need::Why(_) => Given::Why(Ok(Why {
            asked: hostile,
            ..Why::default()
        })),
        Need::Plan(question) => {
            let export = || Ok(tepui_export::Export::default());
            Given::Planned(question.answer(&Default::default(), &export).map(Box::new))
        }
        Need::Start(new) => panic!("{new:?}"),
        Need::Room(question) => panic!("{question:?}"),
        Need::Fit(_) => Given::Fit(Ok(Fit {
            shape: hostile,
            ..Fit::default()
        })),
    })
}

fn text(response: &Response) -> String {
    String::from_utf8(response.body.to_vec()).expect("answers are UTF-8")
}
