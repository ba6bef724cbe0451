//! Tests containers whose program runs with a terminal.

use crate::support::{IDS, Image, Running, is_root, shell, start};
use rustix::process::Signal;
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use tepui_isolation::launch::{first_process, resize, terminal_of};
use tepui_isolation::spec::{ContainerSpec, PidFile, TerminalSize, User};

const SIZE: TerminalSize = TerminalSize {
    columns: 100,
    rows: 30,
};

/// The agent's end of a terminal.
struct Screen {
    terminal: File,
    /// Output that no call of `expect` has consumed yet.
    shown: String,
}

impl Screen {
    fn new(terminal: OwnedFd) -> Screen {
        Screen {
            terminal: terminal.into(),
            shown: String::new(),
        }
    }

    fn of(running: &mut Running) -> Screen {
        Screen::new(running.started.as_mut().unwrap().terminal.take().unwrap())
    }

    /// Reads until the text appears.
    fn expect(&mut self, text: &str) {
        let mut bytes = [0; 256];
        loop {
            if let Some((_, after)) = self.shown.split_once(text) {
                self.shown = after.to_owned();
                return;
            }
            let count = self.terminal.read(&mut bytes).unwrap_or(0);
            assert!(count > 0, "the terminal closed after {:?}", self.shown);
            self.shown
                .push_str(&String::from_utf8_lossy(&bytes[..count]));
        }
    }

    fn type_in(&mut self, text: &str) {
        self.terminal.write_all(text.as_bytes()).unwrap();
    }
}

#[test]
fn a_program_can_have_a_terminal() {
    if !is_root() {
        return;
    }
    let script = "tty; stty size; [ -c /dev/console ] && echo console; \
                  trap 'stty size; exit 5' WINCH; read line; echo got $line; \
                  while :; do sleep 0.01; done";
    let images = [Image::new(), Image::new()];
    let web = ContainerSpec {
        user: User::OfImage(String::from("web")),
        ..images[1].run(script)
    };
    for spec in [shell(script), images[0].run(script), web] {
        let spec = ContainerSpec {
            terminal: Some(SIZE),
            ..spec
        };
        let mut running = start(&spec, None);
        let mut screen = Screen::of(&mut running);
        screen.expect("/dev/pts/");
        screen.expect("30 100");
        screen.expect("console");
        screen.type_in("hello\n");
        screen.expect("got hello");
        let size = TerminalSize {
            columns: 80,
            rows: 20,
        };
        resize(&screen.terminal, size).unwrap();
        screen.expect("20 80");
        assert_eq!(running.finish().code, 5);
    }
}

#[test]
fn a_terminal_can_be_fetched_again_after_the_agents_restart() {
    if !is_root() {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let image = Image::new();
    let fields = serde_json::json!({});
    std::fs::write(directory.path().join("pid"), "").unwrap();
    let spec = ContainerSpec {
        terminal: Some(SIZE),
        pid_file: Some(PidFile::new(directory.path().join("pid"), &fields).unwrap()),
        ..image.run("read line; echo got $line; exec sleep 1000")
    };
    let mut running = start(&spec, None);
    drop(running.started.as_mut().unwrap().terminal.take());
    let init = first_process(running.supervisor.id()).unwrap();
    let mut screen = Screen::new(terminal_of(init).unwrap());
    screen.type_in("again\n");
    screen.expect("got again");
    running.signal(Signal::TERM);
    assert_eq!(running.finish().code, 128 + 15);
}

#[test]
fn a_terminal_breaks_when_its_session_is_left() {
    if !is_root() {
        return;
    }
    let image = Image::new();
    let mut container = start(&image.run("echo up; exec sleep 1000"), None);
    assert_eq!(container.line(), "up");
    let spec = ContainerSpec {
        join: first_process(container.supervisor.id()),
        id_map: Some(IDS),
        terminal: Some(SIZE),
        ..shell("tty; exec sleep 1000")
    };
    let mut session = start(&spec, None);
    let mut screen = Screen::of(&mut session);
    screen.expect("/dev/pts/0");
    drop(screen);
    assert_eq!(session.finish().code, 128 + 1);
    container.signal(Signal::TERM);
    container.finish();
}
