//! Tests of sessions with real programs.

use super::listeners::OWNER_BYTES;
use super::*;
use std::fs;
use std::process::Command;
use std::time::Duration;

fn connect(command: &mut Command) -> Session {
    let (session, streams) = Session::open().unwrap();
    command.stdin(streams.stdin.unwrap());
    command.stdout(streams.stdout).stderr(streams.stderr);
    session
}

#[tokio::test]
async fn a_program_that_does_not_start_leaves_no_files_open() {
    let open = || fs::read_dir("/proc/self/fd").unwrap().count();
    let before = open();
    for _ in 0..100 {
        drop(connect(&mut Command::new("true")));
    }
    while open() > before + 50 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test]
async fn a_slow_owner_receives_all_output() {
    const BYTES: usize = 60_000_000;
    let mut command = Command::new("head");
    command.args(["-c", &BYTES.to_string(), "/dev/zero"]);
    let session = connect(&mut command);
    let (mut pieces, _cut) = session.listen(Listener::Owner).unwrap();
    let mut child = command.spawn().unwrap();
    // This closes the program's ends of the pipes in this process.
    drop(command);
    let mut received = 0;
    while let Some((_, bytes)) = pieces.next().await {
        received += bytes.len();
        // Let the program and its reader get ahead of this loop, so that output has to wait.
        tokio::task::yield_now().await;
    }
    child.wait().unwrap();
    assert_eq!(received, BYTES);
}

#[tokio::test]
async fn nobody_waits_for_an_attached_listener_that_does_not_read() {
    const BYTES: usize = 3_000_000;
    let mut command = Command::new("head");
    command.args(["-c", &BYTES.to_string(), "/dev/zero"]);
    let session = connect(&mut command);
    let attach = |bytes| session.listen(Listener::Attached(bytes)).unwrap();
    let mut small = attach(BYTES / 10);
    let mut large = attach(BYTES * 10);
    let (mut owners, _cut) = session.listen(Listener::Owner).unwrap();
    let mut child = command.spawn().unwrap();
    drop(command);
    let count = async |pieces: &mut Pieces| {
        let mut received = 0;
        while let Some((_, bytes)) = pieces.next().await {
            received += bytes.len();
        }
        received
    };
    assert_eq!(count(&mut owners).await, BYTES);
    assert!(count(&mut small.0).await <= BYTES / 10);
    assert_eq!(count(&mut large.0).await, BYTES);
    assert!(small.1.has_happened() && !large.1.has_happened());
    child.wait().unwrap();
}

#[tokio::test]
async fn the_output_ends_with_the_program_although_the_owner_does_not_read() {
    let mut command = Command::new("cat");
    command.arg("/dev/zero");
    let session = connect(&mut command);
    let (mut attached, _cut) = session.listen(Listener::Attached(64 << 20)).unwrap();
    let _owners = session.listen(Listener::Owner).unwrap();
    let mut child = command.spawn().unwrap();
    drop(command);
    let mut received = 0;
    while received + PIECE_BYTES < OWNER_BYTES / 2 {
        received += attached.next().await.unwrap().1.len();
    }
    child.kill().unwrap();
    child.wait().unwrap();
    session.end();
    while attached.next().await.is_some() {}
}
