//! Runs `Puppet.java` and `Worker.java` against Tepui's libmesos, with the JVM's JNI checks
//! (`-Xcheck:jni`) enabled.

use super::super::{fixture, libmesos, spark_home};
use crate::support::needs::available;
use crate::support::{binary, until};
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// JVM options for a fast start and a fixed heap size.
const OPTIONS: &str = "-Xcheck:jni -Xms32m -Xmx32m -XX:+AlwaysPreTouch -XX:+UseSerialGC \
                       -XX:TieredStopAtLevel=1 -XX:-UsePerfData";

/// The compiled Java test programs, and the Mesos jar that they use.
pub struct Java {
    class_path: String,
}

impl Java {
    /// Compiles the programs against the Mesos jar that ships with Spark, which is version 1.4.3
    /// with a shaded protobuf. `TEPUI_MESOS_JAR` selects another jar.
    pub fn get() -> Option<&'static Java> {
        static JAVA: OnceLock<Java> = OnceLock::new();
        let own = spark_home()?.join("jars/mesos-1.4.3-shaded-protobuf.jar");
        let jar = std::env::var_os("TEPUI_MESOS_JAR").map_or(own, PathBuf::from);
        available(&["java", "javac"]).then(|| JAVA.get_or_init(|| Java::compile(&jar)))
    }

    fn compile(jar: &Path) -> Java {
        let sources = ["java/Puppet.java", "java/Worker.java"].map(fixture);
        let mut inputs = DefaultHasher::new();
        jar.hash(&mut inputs);
        for source in &sources {
            fs::read(source).unwrap().hash(&mut inputs);
        }
        let classes = binary().with_file_name(format!("puppet-classes-{:x}", inputs.finish()));
        if !classes.exists() {
            // Tests in other processes load these classes, so the directory appears complete and
            // is never written again.
            let draft = tempfile::tempdir_in(classes.parent().unwrap()).unwrap();
            let output = draft.path().join("classes");
            let mut javac = Command::new("javac");
            javac.args(["-J-XX:TieredStopAtLevel=1", "-nowarn", "-proc:none", "-cp"]);
            javac.arg(jar).arg("-d").arg(&output);
            let result = javac.args(sources).output().unwrap();
            assert!(result.status.success(), "{result:?}");
            if let Err(error) = fs::rename(&output, &classes) {
                assert!(classes.exists(), "{}: {error}", classes.display());
            }
        }
        let class_path = format!("{}:{}", classes.display(), jar.display());
        Java { class_path }
    }

    /// The shell command that starts the executor. The agent passes it the path of the library.
    pub fn worker(&self) -> String {
        format!("exec java {OPTIONS} -cp {} Worker", self.class_path)
    }

    /// Starts a scheduler process, but not its driver. A setting in upper case becomes an
    /// environment variable, and any other becomes a Java property.
    pub fn puppet(&self, directory: &Path, master: &str, settings: &[(&str, &str)]) -> Puppet {
        static COUNT: AtomicUsize = AtomicUsize::new(0);
        let name = format!("puppet-{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let [out, log] = ["out", "log"].map(|kind| directory.join(&name).with_extension(kind));
        let mut command = Command::new("java");
        command
            .args(OPTIONS.split_whitespace())
            .env_remove("TEPUI_TOKEN");
        for (name, value) in settings {
            match name.starts_with(char::is_uppercase) {
                true => command.env(name, value),
                false if *name == "heap" => command.arg(format!("-Xmx{value}")),
                false => command.arg(format!("-D{name}={value}")),
            };
        }
        command.args(["-cp", &self.class_path, "Puppet", master]);
        command
            .env("MESOS_NATIVE_JAVA_LIBRARY", libmesos())
            .current_dir(directory);
        command
            .stdout(File::create(&out).unwrap())
            .stderr(File::create(&log).unwrap());
        let child = command.stdin(Stdio::piped()).spawn().unwrap();
        Puppet {
            child,
            out,
            log,
            callback_lines: 0,
            answered: 0,
        }
    }

    /// Starts a Java scheduler and waits until it has registered. Returns the scheduler and its
    /// framework's id.
    pub fn registered(
        &self,
        directory: &Path,
        master: &str,
        with: &[(&str, &str)],
    ) -> (Puppet, String) {
        let mut puppet = self.puppet(directory, master, with);
        puppet.does("start");
        let id = puppet
            .expect_callback("registered ")
            .split(' ')
            .next()
            .unwrap()
            .to_owned();
        (puppet, id)
    }
}

pub struct Puppet {
    child: Child,
    out: PathBuf,
    log: PathBuf,
    /// The number of output lines that the search for callbacks has already consumed. `answered`
    /// counts the lines that the search for replies has consumed.
    callback_lines: usize,
    answered: usize,
}

impl Puppet {
    /// Sends a command, and returns its result.
    pub fn asks(&mut self, order: &str) -> String {
        writeln!(self.child.stdin.as_ref().unwrap(), "{order}").unwrap();
        let verb = order.split(' ').next().unwrap();
        let answer;
        (self.answered, answer) = self.line(self.answered, &format!("{verb}: "));
        answer
    }

    #[track_caller]
    pub fn does(&mut self, order: &str) {
        assert_eq!(self.asks(order), "DRIVER_RUNNING", "{order}");
    }

    /// Waits for the next callback that begins with `start`, and returns the rest of its line.
    pub fn expect_callback(&mut self, start: &str) -> String {
        let rest;
        (self.callback_lines, rest) = self.line(self.callback_lines, start);
        rest
    }

    fn line(&self, skipped: usize, start: &str) -> (usize, String) {
        until(&format!("the scheduler prints '{start}'"), || {
            let text = self.printed();
            let mut lines = text.split_inclusive('\n').enumerate().skip(skipped);
            lines.find_map(|(place, line)| {
                Some((
                    place + 1,
                    line.strip_prefix(start)?.strip_suffix('\n')?.to_owned(),
                ))
            })
        })
    }

    /// Whether the library's network thread is running.
    pub fn has_session(&self) -> bool {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id())).unwrap();
        let name = |thread: fs::DirEntry| fs::read_to_string(thread.path().join("comm")).ok();
        threads
            .flatten()
            .filter_map(name)
            .any(|name| name == "libmesos-net\n")
    }

    pub fn printed(&self) -> String {
        fs::read_to_string(&self.out).unwrap()
    }

    pub fn logged(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Lets `main` return. The JVM must exit, whatever the driver does.
    pub fn exits(&mut self) {
        self.child.stdin = None;
        assert!(until("the JVM ends", || self.child.try_wait().unwrap()).success());
    }
}

impl Drop for Puppet {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        let all = self.printed() + &self.logged();
        if std::thread::panicking() {
            eprintln!("{all}");
        } else {
            assert!(
                !all.contains("WARNING") && !all.contains("panicked"),
                "{all}"
            );
        }
    }
}
