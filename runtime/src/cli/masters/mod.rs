//! `tepui masters`: lists the masters of a running cluster, changes them, saves their registry, and
//! restores it as the first master of a new cluster.

mod change;
pub(super) mod rescue;
mod show;

use clap::CommandFactory;
use clap::{Args, Subcommand};
use parking_lot::Mutex;
use show::show;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tepui_commands::credentials::refusal;
use tepui_commands::{Access, Reach, daily};
use tepui_master::http::masters::Masters;
use tepui_mesos::duration;
use tepui_process::cli::Failure;
use tepui_process::cli::process;
use tepui_process::http::client;
use tepui_spawn::SpawnBoxed;
use tokio::task::JoinSet;

use tepui_master::cli::{Member, member};

/// Flags of `tepui masters`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
// The subcommands have their own `--master`, which means something else in `rescue`.
#[command(mut_arg("master", |flag| flag.global(false)))]
#[command(mut_arg("context", |flag| flag.global(false)))]
#[command(mut_arg("token_file", |flag| flag.global(false)))]
#[group(skip)]
pub struct Flags {
    /// Without a command, the masters are shown as the leader sees them.
    #[command(flatten)]
    shown: tepui_commands::MastersFlags,
    #[command(subcommand)]
    command: Option<Command>,
}

/// Which cluster to connect to, and for how long to try.
#[derive(Clone, Debug, Args)]
pub struct ClusterFlags {
    #[command(flatten)]
    reach: Reach,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// How long to keep trying.
    #[arg(long, value_parser = duration::parse, default_value = "2mins")]
    timeout: Duration,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// List the masters and their releases. Waits for a leader.
    List {
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Add masters. Start each one first, with a --masters that lists all masters and the new one.
    Add {
        /// The new masters, with numbers that no master had before: 4=HOST:PORT 5=HOST:PORT.
        #[arg(required = true, value_parser = member)]
        masters: Vec<Member>,
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Remove masters. Their processes exit automatically; their files are kept. To remove a whole
    /// host of a secure cluster, use `tepui hosts remove`.
    Remove {
        /// The masters to remove, each as its number, or the name or address of its host.
        #[arg(required = true)]
        masters: Vec<String>,
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Replace a master, dead or alive: add a new one, then remove the old one.
    Replace {
        /// The old master: its number, or the name or address of its host.
        old: String,
        /// The new master, with a number that no master had before: 4=HOST:PORT.
        #[arg(value_parser = member)]
        new: Member,
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Back up the cluster state to a file, from the running cluster or from the work directory
    /// of a stopped master. The file contains all apps and jobs with their environment variables,
    /// so only you can read it.
    Save {
        /// The file to write.
        file: PathBuf,
        /// The work directory of a stopped master.
        #[arg(long = "work_dir")]
        work_dir: Option<PathBuf>,
        #[command(flatten)]
        connection: ClusterFlags,
    },
    /// Restore a cluster that has permanently lost a majority of its masters. This creates the
    /// first master of a new cluster, from a backup or from the work directory of a surviving
    /// master.
    Rescue {
        /// A file from `tepui masters save`, or the work directory of a surviving master.
        #[arg(long)]
        from: PathBuf,
        /// The new master's work directory, which must not exist or be empty.
        #[arg(long = "work_dir")]
        work_dir: PathBuf,
        /// The new master's number and address.
        #[arg(long, value_parser = member, default_value = "1=127.0.0.1:5050")]
        master: Member,
    },
}

/// Runs the command.
///
/// # Errors
/// When the command fails; the message contains the reason.
pub fn run(flags: &Flags) -> Result<ExitCode, Failure> {
    let Some(command) = &flags.command else {
        let shown = Box::new(flags.shown.clone());
        return daily::run(
            &tepui_commands::Command::Masters(shown),
            super::Arguments::command,
        );
    };
    match command {
        Command::Rescue {
            from,
            work_dir,
            master,
        } => rescue::rescue(from, work_dir, master),
        Command::Save {
            file,
            work_dir: Some(work_dir),
            ..
        } => rescue::save_from_disk(file, work_dir),
        command => process::block_on(1, ask(command)),
    }
}

async fn ask(command: &Command) -> Result<ExitCode, Failure> {
    match command {
        Command::List { connection } => {
            let masters = Cluster::new(connection, Access::Read)
                .await?
                .masters()
                .await?;
            show(&masters, connection.json).await;
        }
        Command::Add {
            masters,
            connection,
        } => {
            let mut cluster = Cluster::new(connection, Access::Change).await?;
            let known = cluster.masters().await?;
            for master in masters {
                require_same_address(&known, master)?;
            }
            let changes = masters.iter().map(change::add);
            cluster.change(changes.collect()).await?;
        }
        Command::Remove {
            masters,
            connection,
        } => {
            let mut cluster = Cluster::new(connection, Access::Change).await?;
            let known = cluster.masters().await?;
            let masters = masters.iter().map(|word| number(&known, word));
            let masters = masters.collect::<Result<Vec<u32>, Failure>>()?;
            for id in &masters {
                require(&known, *id)?;
            }
            let changes = masters.iter().map(|id| change::remove(*id));
            cluster.change(changes.collect()).await?;
            let left = known
                .masters
                .iter()
                .filter(|one| !masters.contains(&one.id));
            if left.count() == 2 {
                eprintln!("tepui: with two masters the loss of either stops the cluster: add one");
            }
        }
        Command::Replace {
            old,
            new,
            connection,
        } => {
            let mut cluster = Cluster::new(connection, Access::Change).await?;
            let known = cluster.masters().await?;
            let old = &number(&known, old)?;
            if has(&known, new.id) && has(&known, *old) {
                return Err(Failure::usage(format!(
                    "master {} is already a member of this cluster: the new one needs a number \
                     that no master had before. If an earlier 'replace' was interrupted, finish \
                     it with 'tepui masters remove {old}'",
                    new.id
                )));
            }
            // Require that the old master is a member, unless this resumes an interrupted
            // 'replace': the new master is already a member, and the old one was removed.
            if !has(&known, new.id) || !known.removed.contains(old) {
                require(&known, *old)?;
            }
            require_same_address(&known, new)?;
            let changes = vec![change::add(new), change::remove(*old)];
            cluster.change(changes).await?;
        }
        Command::Save {
            file, connection, ..
        } => {
            rescue::save(file, &mut Cluster::new(connection, Access::Read).await?).await?;
        }
        Command::Rescue { .. } => unreachable!("this command does not connect to a cluster"),
    }
    Ok(ExitCode::SUCCESS)
}

/// The number of the master that `word` stands for: a number, or a host's name or address.
fn number(masters: &Masters, word: &str) -> Result<u32, Failure> {
    if let Ok(id) = word.parse() {
        return Ok(id);
    }
    let mut found = masters.masters.iter().filter(|master| {
        let (host, _) = master.address.rsplit_once(':').unwrap_or_default();
        let name = master.name.as_deref().unwrap_or(host);
        let names = [name, host.trim_matches(['[', ']']), &master.address];
        names.iter().any(|name| name.eq_ignore_ascii_case(word))
    });
    match (found.next(), found.next()) {
        (Some(only), None) => Ok(only.id),
        _ => Err(Failure::usage(format!(
            "no master, or more than one, is called {word}: see 'tepui masters'; nothing was \
             changed"
        ))),
    }
}

fn has(masters: &Masters, id: u32) -> bool {
    masters.masters.iter().any(|master| master.id == id)
}

/// Fails if the cluster has no master with this number. The number may be a typo, so it must not be
/// treated as an already removed master.
fn require(masters: &Masters, id: u32) -> Result<(), Failure> {
    if has(masters, id) {
        return Ok(());
    }
    let known: Vec<String> = masters.masters.iter().map(|m| m.id.to_string()).collect();
    Err(Failure::usage(format!(
        "there is no master {id}: this cluster has {}; nothing was changed",
        known.join(", ")
    )))
}

/// Fails if this master is a member already, but at another address.
fn require_same_address(masters: &Masters, wanted: &Member) -> Result<(), Failure> {
    let mut known = masters.masters.iter();
    match known.find(|master| master.id == wanted.id) {
        Some(master) if master.address != wanted.address => Err(Failure::usage(format!(
            "master {} is already a member of this cluster, at {}: nothing was changed. To move \
             a master, start it with another address",
            wanted.id, master.address
        ))),
        _ => Ok(()),
    }
}

/// If no master answers within this time, the command tells the user that it is still waiting.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// How long the command pauses between two requests to the masters.
const PAUSE: Duration = Duration::from_millis(200);

/// The masters to query. `addresses` grows when a response lists further masters.
struct Cluster<'a> {
    connection: &'a ClusterFlags,
    addresses: Vec<String>,
}

/// A request that is sent to one master repeatedly, until it results in a response from the leader.
struct Question {
    address: String,
    path: String,
    json: Option<Vec<u8>>,
    last: Arc<Mutex<Unanswered>>,
}

/// Why the requests got no answer, for the messages when the command waits or gives up.
#[derive(Default)]
struct Unanswered {
    why: String,
    /// The master whose response is the source of `why`. An actual response is more informative
    /// than the timeouts of other masters.
    by: Option<String>,
}

impl Question {
    fn note(&self, new: Unanswered) {
        let mut last = self.last.lock();
        if new.by.is_some() || last.by.as_ref().is_none_or(|by| *by == self.address) {
            *last = new;
        }
    }

    async fn answered(self) -> Result<Vec<u8>, Failure> {
        loop {
            let answer = match &self.json {
                Some(json) => client::post(&self.address, &self.path, json).await,
                None => client::get(&self.address, &self.path).await,
            };
            let (why, by) = match answer {
                Ok(answer) if answer.status.is_success() => return Ok(answer.body.to_vec()),
                // No master leads now, or the leader has just stopped.
                Ok(answer) if answer.status.is_server_error() => (
                    tepui_commands::absence_at(&self.address).await,
                    Some(self.address.clone()),
                ),
                Ok(answer) => {
                    let why = String::from_utf8_lossy(&answer.body);
                    let other = || Failure::run(format!("{} refuses: {why}", self.address));
                    let refusal = refusal(&self.address, answer.status.as_u16(), &answer.body);
                    return Err(refusal.unwrap_or_else(other));
                }
                Err(error) => (error.to_string(), None),
            };
            self.note(Unanswered { why, by });
            tokio::time::sleep(PAUSE).await;
        }
    }
}

impl Cluster<'_> {
    async fn new(connection: &ClusterFlags, access: Access) -> Result<Cluster<'_>, Failure> {
        let masters = connection.reach.masters(access)?;
        let mut addresses = Vec::new();
        for address in masters.addresses() {
            let found = masters.target(address.clone()).find().await;
            addresses.push(found.map_err(|error| Failure::run(error.to_string()))?);
        }
        Ok(Cluster {
            connection,
            addresses,
        })
    }

    /// Sends the request to all masters at the same time, because an unresponsive master must not
    /// delay another's response. Returns the leader's first response. The leader may receive the
    /// request several times, so it must be safe to repeat.
    async fn ask(&mut self, path: &str, json: Option<&[u8]>) -> Result<Vec<u8>, Failure> {
        let last = Arc::new(Mutex::new(Unanswered::default()));
        let mut asking = JoinSet::new();
        for address in &self.addresses {
            let question = Question {
                address: address.clone(),
                path: path.to_owned(),
                json: json.map(<[u8]>::to_vec),
                last: Arc::clone(&last),
            };
            asking.spawn_boxed(question.answered());
        }
        let answered = async {
            tokio::select! {
                answer = asking.join_next() => return answer,
                () = tokio::time::sleep(QUIET_PERIOD) => {}
            }
            let last = last.lock().why.clone();
            eprintln!("tepui: waiting for an answer of the masters: {last}");
            asking.join_next().await
        };
        match tokio::time::timeout(self.connection.timeout, answered).await {
            Ok(Some(Ok(answer))) => answer,
            _ => Err(Failure::run(format!(
                "no leader answered within {:?}; the last attempt: {}. List the running masters \
                 with --master=HOST:PORT,HOST:PORT. If a majority of them is permanently lost, \
                 see 'tepui masters rescue --help'",
                self.connection.timeout,
                last.lock().why
            ))),
        }
    }

    async fn masters(&mut self) -> Result<Masters, Failure> {
        let page = self.ask("/masters", None).await?;
        let masters: Masters = serde_json::from_slice(&page)
            .map_err(|error| Failure::run(format!("/masters cannot be read: {error}")))?;
        for master in &masters.masters {
            if !self.addresses.contains(&master.address) {
                self.addresses.push(master.address.clone());
            }
        }
        Ok(masters)
    }
}
