//! Serves the web UI for a sample cluster: `cargo run -p tepui-ui --example preview -- small
//! 8080`, then open `http://localhost:8080/`. With `busy` as a third argument, tasks change every
//! second. Scripts and styles are read from disk on each request, so editing them needs no rebuild.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, RwLock};
use std::time::{Duration, Instant};
use tepui_api::model::{Cluster, TaskState};
use tepui_api::rights::{AllowAll, Caller};
use tepui_api::routes::Method;
use tepui_api::sample::{self, Size};
use tepui_api::time::Moment;
use tepui_api::view::{Cause, Fit, Remedy, Stops, Why, WhyQuestion, WrongAgents};
use tepui_api::{Answer, Entry, Given, Need, Request, Response, Text};
use tepui_ui::answer;

fn main() {
    let mut arguments = std::env::args().skip(1);
    let size = match arguments.next().as_deref() {
        Some("empty") => Size::Empty,
        Some("one") => Size::One,
        None | Some("small") => Size::Small,
        Some("well") => Size::Well,
        Some("full") => Size::Full,
        Some("hostile") => Size::Hostile,
        Some(_) => {
            return println!("usage: preview [empty|one|small|well|full|hostile] [PORT] [busy]");
        }
    };
    let port = arguments.next().unwrap_or_else(|| "8080".to_string());
    let world = Arc::new(World {
        cluster: RwLock::new(sample::cluster(size)),
        started: Instant::now(),
        is_busy: arguments.next().is_some(),
    });
    if world.is_busy {
        let world = world.clone();
        std::thread::spawn(move || {
            let mut number = 0;
            loop {
                world.change(number);
                number += 1;
            }
        });
    }
    let listener = TcpListener::bind(format!("127.0.0.1:{port}")).expect("the port is free");
    println!("http://localhost:{port}/ui/");
    for stream in listener.incoming().flatten() {
        let world = world.clone();
        std::thread::spawn(move || serve(&world, stream));
    }
}

/// A sample cluster with a running clock.
struct World {
    cluster: RwLock<Cluster>,
    started: Instant,
    is_busy: bool,
}

impl World {
    fn now(&self) -> Moment {
        Moment(sample::NOW.0 + self.started.elapsed().as_millis() as u64)
    }

    /// Simulates activity in the sample cluster: after one second, marks a running task as
    /// finished, and adds a running replacement.
    fn change(&self, number: u64) {
        std::thread::sleep(Duration::from_secs(1));
        let mut cluster = self.cluster.write().expect("no thread panicked");
        let running = cluster
            .tasks()
            .iter()
            .find(|task| task.state == TaskState::Running)
            .cloned();
        let Some(mut task) = running else { return };
        task.state = TaskState::Finished;
        task.changed_at = self.now();
        task.occupies = false;
        cluster.put_task(task.clone());
        task.id = format!("{}.{}", task.app(), 1000 + number).into();
        task.state = TaskState::Running;
        task.occupies = true;
        cluster.put_task(task);
        cluster.at = format!("2:{}", 48_300 + number).into();
        cluster.as_of = self.now();
    }
}

/// Reads one request from the connection and sends the response. Connections are not reused.
fn serve(world: &World, mut stream: TcpStream) -> Option<()> {
    let mut reader = BufReader::new(stream.try_clone().ok()?);
    let mut head = String::new();
    while reader.read_line(&mut head).ok()? > 2 {}
    let mut words = head.split_whitespace();
    let method = if words.next()? == "POST" {
        Method::Post
    } else {
        Method::Get
    };
    let address = words.next()?;
    let length = head.to_lowercase();
    let length = length
        .split_once("content-length: ")
        .and_then(|(_, rest)| rest.lines().next());
    let mut body = vec![0; length.and_then(|length| length.parse().ok()).unwrap_or(0)];
    reader.read_exact(&mut body).ok()?;
    let (path, query) = address.split_once('?').unwrap_or((address, ""));
    let path = if path == "/" { "/ui/" } else { path };
    let cluster = world.cluster.read().ok()?;
    let started = Instant::now();
    let mut request = Request {
        method,
        path,
        query,
        body: &String::from_utf8_lossy(&body),
        accept_json: false,
        now: world.now(),
        caller: &Caller::default(),
        policy: &AllowAll,
        given: None,
        room: Some(&tepui_api::act::RoomAnswer::default()),
    };
    let mut answered = answer(&cluster, &request);
    let mut replies = Vec::new();
    while let Answer::Needs(Need::Calls(calls)) = &answered {
        replies.extend(calls.calls.iter().map(|call| Ok(sample::reply(call))));
        let given = Some(&Given::Replies(replies.clone()));
        answered = answer(&cluster, &Request { given, ..request });
    }
    let result;
    if let Answer::Needs(need) = &answered {
        if matches!(need, Need::Stream { .. }) {
            drop(cluster);
            return send_events(world, &mut stream);
        }
        result = given(need);
        request.given = Some(&result);
        answered = answer(&cluster, &request);
    }
    let response = match answered {
        Answer::Done(response) => from_disk(path, response),
        Answer::Needs(need) => Response::new(501, "text/plain", format!("{need:?}").into_bytes()),
    };
    let status = response.status;
    let size = response.body.len();
    println!(
        "{status} {address}: {size} bytes in {:?}",
        started.elapsed()
    );
    let mut head =
        format!("HTTP/1.1 {status} .\r\nconnection: close\r\ncontent-length: {size}\r\n");
    for (name, value) in &response.headers {
        head += &format!("{name}: {value}\r\n");
    }
    stream.write_all(format!("{head}\r\n").as_bytes()).ok()?;
    stream.write_all(&response.body).ok()
}

/// Replaces an embedded script or style sheet with its current version from disk.
fn from_disk(path: &str, mut response: Response) -> Response {
    let name = path.rsplit('/').next().unwrap_or_default();
    let directory = concat!(env!("CARGO_MANIFEST_DIR"), "/assets/");
    if path.starts_with("/ui/assets/")
        && let Ok(bytes) = std::fs::read(format!("{directory}{name}"))
    {
        response.body = bytes.into();
        response
            .headers
            .retain(|(name, _)| *name != "cache-control");
    }
    response
}

/// Streams an event whenever the cluster changes.
fn send_events(world: &World, stream: &mut TcpStream) -> Option<()> {
    let head = "HTTP/1.1 200 .\r\nconnection: close\r\ncontent-type: text/event-stream\r\n\r\n";
    stream.write_all(head.as_bytes()).ok()?;
    loop {
        let at = world.cluster.read().ok()?.at.clone();
        let event = format!("id: {at}\ndata: {{\"tasks\":2}}\n\n");
        let event = if world.is_busy { &event } else { ": alive\n\n" };
        stream.write_all(event.as_bytes()).ok()?;
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Returns sample results for the operations that only a real master can perform.
fn given(need: &Need) -> Given {
    match need {
        Need::Directory(_) => Given::Directory(Ok(["stderr", "stdout", "data"]
            .map(|name| Entry {
                name: name.to_string(),
                is_directory: name == "data",
                size: 48_211,
                changed_at: sample::NOW,
            })
            .into())),
        Need::Part { .. } => {
            let line = |n| format!("14:06:{n:02} GET /cart/{} 200 {} ms\n", n * 7, n % 5 + 1);
            let text: String = (0..60).map(line).collect();
            let length = text.len() as u64;
            Given::Part(Ok(Text {
                offset: 0,
                length,
                size: length,
                text,
                times: Vec::new(),
            }))
        }
        Need::Sandboxes(_) => Given::Recalled(0),
        Need::Plan(question) => {
            let export = || Ok(tepui_export::Export::default());
            Given::Planned(question.answer(&Default::default(), &export).map(Box::new))
        }
        Need::Start(new) => Given::Started(Ok(tepui_api::routes::act::ActDone::of(format!(
            "Started: {}.",
            new.title
        )))),
        Need::Why(question) => Given::Why(Ok(why(question))),
        Need::Cancel { .. } => Given::Cancelled(Ok(())),
        Need::Fit(shape) => Given::Fit(Ok(Fit {
            shape: shape.shape.clone(),
            wanted: shape.count,
            fits: shape.count.min(6),
            by_totals: 380,
            in_the_way: vec![WrongAgents {
                reason: "too little memory".to_string(),
                agents: 198,
            }],
        })),
        _ => Given::Acted(Ok("The leader was asked, and has agreed.".to_string())),
    }
}

fn why(question: &WhyQuestion) -> Why {
    let cause = |id: &str, stops, text: &str, agents, remedies| Cause {
        id: id.to_string(),
        stops,
        text: text.to_string(),
        agents,
        remedies,
    };
    let quota = ["quota", "set", "web", "--limit", "cpus=41"].map(str::to_string);
    let remedies = vec![
        Remedy {
            text: "a limit of 41 CPUs".to_string(),
            command: quota.into(),
        },
        Remedy {
            text: "end one task of web".to_string(),
            command: Vec::new(),
        },
    ];
    Why {
        asked: format!("{}{}", question.framework, question.app),
        waits_since: Some(Moment(sample::NOW.0 - 360_000)),
        causes: vec![
            cause(
                "C1",
                Stops::All,
                "Role web may have 40 CPUs and has 39.5.",
                0,
                remedies,
            ),
            cause(
                "E2",
                Stops::Some,
                "Memory: agent-0101 lacks 1.2 GiB, and nothing else.",
                198,
                Vec::new(),
            ),
        ],
        ruled_out: vec![
            "A master leads.".to_string(),
            "Its scheduler is connected.".to_string(),
        ],
        is_asking: false,
    }
}
