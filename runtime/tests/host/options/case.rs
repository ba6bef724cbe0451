//! Draws images and options from a seed, and expresses the options for both Docker and Tepui.

use super::super::installed::{Builder, Registry};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use tepui_testkit::random::Random;

/// The programs of an image, which all run the probe.
const PROGRAMS: [&str; 3] = ["/opt/first", "/opt/second", "/opt/third"];

/// The image's directory with files, on which a volume may be mounted.
const DATA: &str = "/var/data";

fn sometimes(random: &mut Random, one_in: u64) -> bool {
    random.below(one_in) == 0
}

fn pick<T: Copy>(random: &mut Random, of: &[T]) -> T {
    *random.pick(of)
}

/// A program with up to two arguments.
fn words(random: &mut Random) -> Vec<&'static str> {
    let mut words = vec![pick(random, &PROGRAMS)];
    for _ in 0..random.below(3) {
        words.push(pick(random, &["-v", "two words", "$HOME", "a'b", "--x=1"]));
    }
    words
}

fn set_mode(path: &std::path::Path, mode: u32) {
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Builds and pushes the image with this seed, and returns its name.
pub fn image(registry: &Registry, seed: u64) -> String {
    let random = &mut Random::new(seed, 0);
    let builder = super::busybox();
    add_files(&builder, random);
    let mut settings = Vec::new();
    let mut set = |key: &str, value: &str| settings.push(format!("--config.{key}={value}"));
    let has_entrypoint = sometimes(random, 2);
    if has_entrypoint {
        words(random)
            .iter()
            .for_each(|word| set("entrypoint", word));
    }
    if !has_entrypoint || sometimes(random, 2) {
        words(random).iter().for_each(|word| set("cmd", word));
    }
    if sometimes(random, 2) {
        set(
            "user",
            pick(random, &["web", "7", "1234", "web:logs", "1234:4321"]),
        );
    }
    if sometimes(random, 2) {
        set("workingdir", pick(random, &["/etc", "/not/there", "/opt/"]));
    }
    if sometimes(random, 3) {
        set("stopsignal", pick(random, &["SIGINT", "SIGUSR1", "1"]));
    }
    for variable in [
        "HOST=0.0.0.0",
        "PORT=3000",
        "PATH=/opt:/bin",
        "HOME=/elsewhere",
        "A=image",
    ] {
        if sometimes(random, 2) {
            set("env", variable);
        }
    }
    builder.configure(&Vec::from_iter(settings.iter().map(String::as_str)));
    registry.push(&builder, &format!("lib/probe:{seed}"), &[])
}

fn add_files(builder: &Builder, random: &mut Random) {
    let directory = tempfile::tempdir().unwrap();
    let programs = directory.path().join("opt");
    fs::create_dir(&programs).unwrap();
    set_mode(&programs, 0o755);
    for program in PROGRAMS {
        let path = directory.path().join(&program[1..]);
        fs::write(&path, include_str!("probe.sh")).unwrap();
        set_mode(&path, 0o755);
    }
    let data = directory.path().join("data");
    fs::create_dir_all(data.join("inner")).unwrap();
    fs::write(data.join("inner/file"), "text").unwrap();
    symlink("inner/file", data.join("link")).unwrap();
    for (path, modes) in [
        (data.join("inner/file"), [0o644, 0o600, 0o4755]),
        (data.join("inner"), [0o755, 0o700, 0o2775]),
        (data.clone(), [0o755, 0o1777, 0o750]),
    ] {
        let (user, group) = pick(random, &[(0, 0), (7, 8), (999, 999)]);
        chown(&path, Some(user), Some(group)).unwrap();
        set_mode(&path, pick(random, &modes));
    }
    builder.insert(&programs, "/opt").insert(&data, DATA);
}

/// The options of one container.
#[derive(Debug)]
pub struct Case {
    /// The keys of the app.
    pub app: Value,
    /// The flags of `docker run`.
    pub flags: Vec<String>,
    /// What follows the image's name in `docker run`.
    pub command: Vec<&'static str>,
    /// Where the persistent volume is mounted, if there is one.
    pub volume: Option<&'static str>,
}

impl Case {
    /// Draws the options with this seed.
    pub fn draw(seed: u64) -> Case {
        let random = &mut Random::new(seed, 1);
        let mut case = Case {
            app: json!({ "env": {} }),
            flags: Vec::new(),
            command: Vec::new(),
            volume: None,
        };
        case.draw_program(random);
        case.draw_names(random);
        case.draw_privileges(random);
        case.draw_mounts(random);
        // Each such case waits for SIGKILL.
        if seed % 50 == 49 && case.volume.is_none() {
            case.variable("PROBE_IGNORES", "1");
        }
        case
    }

    fn variable(&mut self, name: &str, value: &str) {
        self.app["env"][name] = json!(value);
        self.flags.push(format!("--env={name}={value}"));
    }

    /// Sets an option that has one value.
    fn set(&mut self, key: &str, flag: &str, value: &str) {
        self.app[key] = json!(value);
        self.flags.push(format!("--{flag}={value}"));
    }

    /// Sets an option that has a list of values.
    fn list(&mut self, key: &str, flag: &str, values: &[&str]) {
        self.app[key] = json!(values);
        let flags = values.iter().map(|value| format!("--{flag}={value}"));
        self.flags.extend(flags);
    }

    fn draw_program(&mut self, random: &mut Random) {
        let clears_entrypoint = sometimes(random, 8);
        if clears_entrypoint {
            self.set("entrypoint", "entrypoint", "");
        } else if sometimes(random, 3) {
            self.set("entrypoint", "entrypoint", pick(random, &PROGRAMS));
        }
        if clears_entrypoint || sometimes(random, 2) {
            self.command = words(random);
            self.app["command"] = json!(self.command);
        }
        if sometimes(random, 3) {
            self.set(
                "workdir",
                "workdir",
                pick(random, &["/", "/bin", "/a/new/one"]),
            );
        }
        if sometimes(random, 3) {
            self.set(
                "user",
                "user",
                pick(random, &["root", "web", "55", "55:9", "web:0"]),
            );
        }
        if sometimes(random, 3) {
            self.set(
                "stopSignal",
                "stop-signal",
                pick(random, &["SIGUSR2", "HUP", "15"]),
            );
        }
        for (name, value) in [("A", "own value"), ("HOST", "::"), ("EMPTY", "")] {
            if sometimes(random, 3) {
                self.variable(name, value);
            }
        }
    }

    fn draw_names(&mut self, random: &mut Random) {
        if sometimes(random, 2) {
            self.set(
                "hostname",
                "hostname",
                pick(random, &["broker", "db.example.org"]),
            );
            self.variable("PROBE_NAMED", "1");
        }
        if sometimes(random, 3) {
            self.list(
                "extraHosts",
                "add-host",
                &["old:10.1.2.3", "six:2001:db8::1"],
            );
        }
    }

    fn draw_privileges(&mut self, random: &mut Random) {
        match random.below(6) {
            0 => self.list("capDrop", "cap-drop", &["NET_RAW", "cap_chown"]),
            1 => self.list("capDrop", "cap-drop", &["ALL"]),
            2 => {
                self.list("capDrop", "cap-drop", &["ALL"]);
                self.list(
                    "capAdd",
                    "cap-add",
                    &["CHOWN", "SETUID", "NET_BIND_SERVICE"],
                );
            }
            _ => {}
        }
        for (name, soft, hard) in [
            ("nofile", 512, 2048),
            ("core", 0, 0),
            ("fsize", 1 << 30, -1),
        ] {
            if sometimes(random, 3) {
                self.app["ulimits"][name] = json!({ "soft": soft, "hard": hard });
                self.flags.push(format!("--ulimit={name}={soft}:{hard}"));
            }
        }
    }

    fn draw_mounts(&mut self, random: &mut Random) {
        if sometimes(random, 3) {
            self.app["readOnly"] = json!(true);
            self.flags.push(String::from("--read-only"));
        }
        if sometimes(random, 2) {
            let sized = pick(
                random,
                &["/scratch:size=8m", "/scratch:size=16m,mode=700,exec"],
            );
            self.list("tmpfs", "tmpfs", &["/var/data/inner", sized]);
            self.variable("PROBE_TMPFS", "/var/data/inner /scratch");
            self.variable("PROBE_SIZED", "/scratch");
        } else if sometimes(random, 2) {
            let path = pick(random, &[DATA, DATA, "/not/in/image"]);
            self.volume = Some(path);
            self.variable("PROBE_VOLUME", path);
            if sometimes(random, 2) {
                self.variable("PROBE_CHOWNS", "1");
            }
        }
    }
}
