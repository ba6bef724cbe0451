//! A test bench that connects instances of a replicated scheduler to a cluster of masters. The
//! scheduler's logic is a simple key-value store.

use crate::masters::cluster::Cluster;
use crate::masters::script::subscribe;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tepui_core::ids::{AgentId, MasterId, Peer, TaskId};
use tepui_core::invariant::Cost;
use tepui_core::machine::Machine;
use tepui_core::message::scheduler::Call;
use tepui_core::outbox::Outbox;
use tepui_core::rng::Rng;
use tepui_core::scheduler::replicated::{
    Config, Effect, Entries, Failure, Input, Replicated, ReplicatedNode, Step,
};
use tepui_core::scheduler::{Event, Exit};
use tepui_core::time::{Now, Time};
use tepui_core::wire::DecodeError;
use tepui_core_master as master;

/// The writes of one step.
pub type Writes = Vec<(String, Option<Arc<[u8]>>)>;

/// A store key that makes the test logic `Table` fail to restore its state.
pub const UNREADABLE: &str = "unreadable";

/// A logic that stores the entries in each request. Its answers and outputs are the current number
/// of entries.
#[derive(Debug)]
pub struct Table(pub Entries);

impl Replicated for Table {
    type Config = ();
    type Request = Writes;
    type Answer = usize;
    type Output = usize;

    fn restore((): &(), _: Now, _: u64, _: Rng, entries: &Entries) -> Result<Table, DecodeError> {
        if entries.contains_key(UNREADABLE) {
            return Err(DecodeError::Short(0));
        }
        Ok(Table(entries.clone()))
    }

    fn on_event(&mut self, _: Now, _: &Event, _: &mut Step<usize>) {}

    fn on_request(&mut self, _: Now, writes: Writes, step: &mut Step<usize>) -> usize {
        for (key, value) in writes {
            step.writes.insert(key.clone(), value.clone());
            match value {
                Some(value) => self.0.insert(key, value),
                None => self.0.remove(&key),
            };
        }
        step.emit(self.0.len());
        self.0.len()
    }

    fn grows_state(writes: &Writes) -> bool {
        writes.iter().any(|(_, value)| value.is_some())
    }

    fn on_tick(&mut self, _: Now, _: &mut Step<usize>) {}

    fn deadline(&self) -> Option<Time> {
        None
    }

    fn tasks(&self) -> Vec<(TaskId, Option<AgentId>)> {
        Vec::new()
    }
}

/// `count` entries of `bytes` each, with the keys `prefix/0` and so on.
pub fn entries(prefix: &str, count: usize, bytes: usize) -> Writes {
    let value = |n: usize| Some(Arc::from(vec![n as u8; bytes]));
    (0..count)
        .map(|n| (format!("{prefix}/{n}"), value(n)))
        .collect()
}

/// One replica of a replicated scheduler under test, with the answers and outputs that it has
/// produced.
pub struct Instance {
    pub node: ReplicatedNode<Table>,
    pub answers: BTreeMap<u64, Result<usize, Failure>>,
    pub barriers: BTreeMap<u64, Result<(), Failure>>,
    pub outputs: Vec<usize>,
    pub exit: Option<Exit>,
    /// Whether its messages are lost, in both directions.
    pub is_cut_off: bool,
    inbox: VecDeque<Input<Writes>>,
    /// For each of the instance's connections: the master at the other end, and the `Peer` by which
    /// that master identifies the connection.
    links: BTreeMap<Peer, (MasterId, Peer)>,
}

pub struct Bench {
    pub cluster: Cluster,
    pub instances: Vec<Instance>,
}

impl Bench {
    /// Starts masters and instances, and runs until the first instance leads.
    pub fn start(masters: u32, instances: usize, change: impl Fn(&mut Config)) -> Bench {
        let mut cluster = Cluster::start(masters, 1);
        cluster.elect();
        let mut bench = Bench {
            cluster,
            instances: Vec::new(),
        };
        for number in 0..instances {
            let mut config = Config::new("table", &format!("instance-{number}"));
            change(&mut config);
            bench.add(config);
            bench.run_until(|bench| bench.instances[number].node.leader() == Some("instance-0"));
        }
        bench
    }

    pub fn add(&mut self, config: Config) {
        let Call::Subscribe { framework, .. } = subscribe(1).call else {
            unreachable!("this is a subscription");
        };
        let ids = self.cluster.ids().into_iter();
        let masters = ids.map(|id| format!("10.0.0.{}:5050", id.0)).collect();
        let rng = Rng::from_seed(self.instances.len() as u64, "instance");
        let info = (*framework).clone();
        let now = self.cluster.moment();
        self.instances.push(Instance {
            node: ReplicatedNode::new(config, (), info, &rng, masters, now),
            answers: BTreeMap::new(),
            barriers: BTreeMap::new(),
            outputs: Vec::new(),
            exit: None,
            is_cut_off: false,
            inbox: VecDeque::new(),
            links: BTreeMap::new(),
        });
    }

    pub fn request(&mut self, number: usize, id: u64, request: Writes) {
        self.input(number, Input::Request { id, request });
    }

    /// Sends a request, and runs until it is answered.
    pub fn ask(&mut self, number: usize, request: Writes) -> Result<usize, Failure> {
        self.request(number, 0, request);
        self.run_until(|bench| bench.instances[number].answers.contains_key(&0));
        self.instances[number].answers.remove(&0).unwrap()
    }

    /// Resets the connections of an instance. Messages on their way to it are lost.
    pub fn reset(&mut self, number: usize) {
        let instance = &mut self.instances[number];
        instance.inbox.clear();
        for (peer, (master, inbound)) in std::mem::take(&mut instance.links) {
            instance.inbox.push_back(Input::Disconnected { peer });
            let input = master::Input::Disconnected { peer: inbound };
            self.cluster.input(master, input);
        }
    }

    pub fn input(&mut self, number: usize, input: Input<Writes>) {
        let instance = &mut self.instances[number];
        let cluster = &mut self.cluster;
        let mut fx = Outbox::new(ReplicatedNode::<Table>::EFFECTS_MAX);
        instance.node.handle(cluster.moment(), input, &mut fx);
        assert_eq!(instance.node.violations(Cost::Linear), []);
        for effect in fx.drain() {
            match effect {
                Effect::Answer { id, result } => {
                    assert_eq!(instance.answers.insert(id, result), None);
                }
                Effect::Barrier { id, result } => {
                    assert_eq!(instance.barriers.insert(id, result), None);
                }
                Effect::Output(output) => instance.outputs.push(output),
                Effect::Exit(exit) => instance.exit = Some(exit),
                Effect::Leader { .. } | Effect::Notice(_) => {}
                _ if instance.is_cut_off => {}
                Effect::Connect { peer, address } => {
                    let id = address["10.0.0.".len()..][..1].parse().unwrap();
                    let link = (MasterId(id), cluster.connect());
                    instance.links.insert(peer, link);
                    instance.inbox.push_back(Input::Connected { peer });
                }
                Effect::Close { peer } => {
                    if let Some((master, peer)) = instance.links.remove(&peer) {
                        cluster.input(master, master::Input::Disconnected { peer });
                    }
                }
                Effect::ToMaster { peer, message } => {
                    if let Some((master, peer)) = instance.links.get(&peer) {
                        cluster.scheduler_says(*master, *peer, message);
                    }
                }
            }
        }
    }

    /// Runs for a millisecond.
    pub fn step(&mut self) {
        self.cluster.run_for(Duration::from_millis(1));
        for said in std::mem::take(&mut self.cluster.said) {
            let instances = self.instances.iter_mut();
            for instance in instances.filter(|instance| !instance.is_cut_off) {
                let input = instance.links.iter().find_map(|(own, (_, inbound))| {
                    let own = *own;
                    let effect = &said.effect;
                    match effect {
                        master::Effect::ToScheduler { peer, message } if peer == inbound => {
                            let peer = own;
                            let message = message.clone();
                            Some(Input::FromMaster { peer, message })
                        }
                        master::Effect::Close { peer } if peer == inbound => {
                            Some(Input::Disconnected { peer: own })
                        }
                        _ => None,
                    }
                });
                instance.inbox.extend(input);
            }
        }
        let now = self.cluster.moment().mono;
        for number in 0..self.instances.len() {
            for input in std::mem::take(&mut self.instances[number].inbox) {
                self.input(number, input);
            }
            let deadline = self.instances[number].node.deadline();
            if deadline.is_some_and(|at| at <= now) {
                self.input(number, Input::Tick);
            }
        }
    }

    /// Runs the simulation until `reached` returns true, and returns how long that took.
    pub fn run_until(&mut self, reached: impl Fn(&Bench) -> bool) -> Duration {
        for millis in 0..10_000 {
            if reached(self) {
                return Duration::from_millis(millis);
            }
            self.step();
        }
        panic!("not reached within ten seconds");
    }

    /// The number of entries and the registry's version at the leading master.
    pub fn stored(&self) -> (usize, u64) {
        let registry = self.cluster.node(self.cluster.serving()[0]).registry();
        let entries = registry.schedulers()["table"].entries();
        (entries.len(), registry.version())
    }
}
