//! Measures how much misbehaving containers (noisy neighbours) slow down a container that answers
//! requests.

use super::Figures;
use crate::commands::driver::{Driver, Work};
use crate::commands::{Error, at};
use serde_json::json;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};
use tepui_testkit::ports::free_ports;

/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(2);

/// A command that allocates memory until the kernel kills it.
const HOG: &str = "head -c 4000000000 /dev/zero | tail -c 3900000000 > /dev/null";

/// A fork bomb: each process that it starts also starts more processes.
const BOMB: &str =
    "export bomb='while true; do sh -c \"$bomb\" & done'; sh -c \"$bomb\" & exec sleep 1000";

/// The name of each phase, and the commands of the neighbours that run during it.
const PHASES: [(&str, &[&str]); 4] = [
    ("alone", &[]),
    ("beside a memory hog", &[HOG]),
    ("beside a fork bomb", &[BOMB]),
    ("beside both", &[HOG, BOMB]),
];

/// Measures the response times of a task in all phases.
pub(super) fn measure(
    driver: &mut Driver,
    seconds: u64,
) -> Result<Vec<(&'static str, Figures)>, Error> {
    let program = std::env::current_exe()?.display().to_string();
    let port = free_ports(1)?[0].to_string();
    let server = Work {
        cpus: 1.0,
        ..Work::program(&[&program, "answer", &port])
    };
    let (server, _) = driver.launch(&[server])?;
    driver.until(&server[0], "TASK_RUNNING")?;
    let mut connection = connect(&port)?;
    let mut found = Vec::new();
    for (name, neighbours) in PHASES {
        let mut running: Vec<(String, Work)> = Vec::new();
        for line in neighbours {
            let work = Work {
                cpus: 0.1,
                memory: 256.0,
                ..Work::line(line)
            };
            let (ids, _) = driver.launch(std::slice::from_ref(&work))?;
            driver.until(&ids[0], "TASK_RUNNING")?;
            running.push((ids[0].clone(), work));
        }
        let mut times = Vec::new();
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(seconds) {
            times.push(ask(&mut connection)?);
            driver.catch_up()?;
            for (id, work) in &mut running {
                if driver.has_ended(id) {
                    // The kernel killed this neighbour, so launch a replacement.
                    *id = driver.launch(std::slice::from_ref(work))?.0.remove(0);
                }
            }
            std::thread::sleep(PAUSE);
        }
        for (id, _) in &running {
            driver.kill(id)?;
            while !driver.has_ended(id) {
                driver.receive()?;
            }
        }
        found.push((name, Figures::of(times)));
    }
    driver.kill(&server[0])?;
    driver.until(&server[0], "TASK_KILLED")?;
    Ok(found)
}

fn connect(port: &str) -> Result<BufReader<TcpStream>, Error> {
    let start = Instant::now();
    loop {
        match TcpStream::connect(format!("127.0.0.1:{port}")) {
            Ok(stream) => {
                stream.set_nodelay(true)?;
                return Ok(BufReader::new(stream));
            }
            Err(error) if start.elapsed() > Duration::from_secs(10) => return Err(error.into()),
            Err(_) => std::thread::sleep(PAUSE),
        }
    }
}

fn ask(connection: &mut BufReader<TcpStream>) -> Result<Duration, Error> {
    let start = Instant::now();
    connection.get_mut().write_all(b"?\n")?;
    let mut line = String::new();
    connection.read_line(&mut line)?;
    match line.is_empty() {
        true => Err(Error(String::from("the task closed its connection"))),
        false => Ok(start.elapsed()),
    }
}

/// Implements the hidden subcommand `answer`, which runs as the task whose response times are
/// measured.
///
/// # Errors
/// When the port is in use.
pub fn answer(port: u16) -> Result<(), Error> {
    let listener = at(port, TcpListener::bind(("127.0.0.1", port)))?;
    let (mut stream, _) = listener.accept()?;
    stream.set_nodelay(true)?;
    let reader = BufReader::new(stream.try_clone()?);
    for line in reader.lines() {
        let answer = json!({ "asked": line? }).to_string();
        stream.write_all(format!("{answer}\n").as_bytes())?;
    }
    Ok(())
}
