//! The goals that the cluster must reach after all faults are healed.

use super::Run;
use crate::machine::SimNode;
use crate::node::{NodeIndex, Role};
use crate::scenario::{GOALS, Kind};
use crate::time::SimTime;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tepui_core::ids::{AgentId, FrameworkId, TaskId};
use tepui_core::model::TaskState;
use tepui_core::scheduler::SchedulerDriver;
use tepui_core_master::log::Status;

/// A goal that the simulated cluster must reach, with its time limit and whether it has been
/// reached.
#[derive(Clone, Debug)]
pub(super) struct Goal {
    pub name: &'static str,
    pub within: Option<Duration>,
    pub reached: Option<SimTime>,
    /// What was still missing when the goal was last checked.
    pub missing: String,
    pub too_late: bool,
}

impl Run<'_> {
    /// The goals of this scenario: those that it names, or all that apply to its cluster.
    pub(super) fn goals(&self) -> Vec<Goal> {
        let goal = |name, within| Goal {
            name,
            within,
            reached: None,
            missing: String::new(),
            too_late: false,
        };
        if let Some(written) = &self.plan.scenario.expect.eventually {
            let known = |name: &str| GOALS.iter().find(|known| **known == name);
            let goals = written
                .iter()
                .filter_map(|entry| Some(goal(known(&entry.goal)?, entry.within)));
            return goals.collect();
        }
        let log_only = self.plan.scenario.cluster.kind == Kind::Log;
        let applies = |name: &&&str| match **name {
            "leader" | "log.replicas-agree" => true,
            "masters.changed" => self.plan.scenario.cluster.spare_masters > 0,
            "agents.registered" => !self.plan.agents.is_empty(),
            "frameworks.subscribed" | "tasks.all-running" if self.pacer.is_some() => true,
            "frameworks.subscribed" | "tasks.all-running" => {
                !self.plan.frameworks.is_empty() || !self.plan.replicated.is_empty()
            }
            "operators.done" => self.plan.scenario.has_requests(),
            "log.stands-still" => false,
            _ => !log_only,
        };
        let all = GOALS.iter().filter(applies);
        all.map(|name| goal(name, None)).collect()
    }

    /// Checks all goals. They must all hold at the same time, so a goal that held earlier but no
    /// longer holds counts as not reached.
    pub(super) fn check_goals(&mut self, goals: &mut [Goal], healed_at: SimTime) {
        for goal in goals {
            match self.reached(goal.name) {
                Ok(()) if goal.reached.is_none() => {
                    goal.reached = Some(self.world.now);
                    let took = self.world.now.since(healed_at);
                    goal.too_late |= goal.within.is_some_and(|within| took > within);
                }
                Ok(()) => {}
                Err(missing) => {
                    goal.reached = None;
                    goal.missing = missing;
                }
            }
        }
    }

    fn reached(&self, goal: &str) -> Result<(), String> {
        self.pacer_reached(goal)?;
        match goal {
            "leader" => self.has_leader(),
            "masters.changed" => self.masters_are_changed(),
            "log.replicas-agree" => self.replicas_agree(),
            "agents.registered" => self.agents_registered(),
            "frameworks.subscribed" => self.frameworks_subscribed(),
            "tasks.all-running" => self.frameworks_settled(),
            "views.agree" => self.views_agree(),
            "connections.no-leak" => self.no_leak(),
            "operators.done" => self.operators_are_done(),
            "log.stands-still" => self.stands_still(),
            other => unreachable!("{other} is not in the list of goals"),
        }
    }

    fn machines(&self, role: Role) -> impl Iterator<Item = (NodeIndex, &SimNode)> {
        let nodes = self.world.indices();
        nodes
            .filter(move |node| self.world.node(*node).role == role)
            .filter_map(|node| Some((node, self.world.node(node).machine.as_ref()?)))
    }

    fn has_leader(&self) -> Result<(), String> {
        let acting: Vec<NodeIndex> = self
            .machines(Role::Master)
            .filter(|(_, machine)| match machine {
                SimNode::Log(replica) => replica.node.acting().is_some(),
                SimNode::Master(master) => master.leading().is_some(),
                _ => false,
            })
            .map(|(node, _)| node)
            .collect();
        match acting.as_slice() {
            [_] => Ok(()),
            [] => Err("no master leads".into()),
            many => Err(format!("{} lead at once", self.names(many))),
        }
    }

    /// Checks that no master leads, and that at least one has halted. This is the goal of scenarios
    /// that destroy so many disks that replicas have different logs.
    fn stands_still(&self) -> Result<(), String> {
        let stopped = |node: &NodeIndex| self.world.node(*node).halted.is_some();
        match (self.has_leader(), self.world.masters().iter().any(stopped)) {
            (Ok(()), _) => Err("a master leads".into()),
            (_, false) => Err("no master has halted".into()),
            _ => Ok(()),
        }
    }

    fn replicas_agree(&self) -> Result<(), String> {
        let members = self.members();
        let mut through = BTreeMap::new();
        for (node, machine) in self.machines(Role::Master) {
            let replica = match machine {
                SimNode::Log(replica) => &replica.node,
                SimNode::Master(master) => master.log(),
                _ => continue,
            };
            let mut known = replica
                .membership()
                .masters()
                .iter()
                .filter_map(|master| self.world.master(master.id));
            if !known.any(|master| members.contains(&master)) {
                // Skip this master. It was removed, but cannot learn that, because all masters that
                // could tell it have left too.
                continue;
            }
            if replica.status() != Status::Voting {
                let name = self.names(&[node]);
                return Err(format!("{name} is {}", replica.status()));
            }
            through.insert(node, replica.learned_through());
        }
        let most = through.values().max().copied().unwrap_or_default();
        // Clients append values while the goals are checked, so masters may be this many entries
        // behind.
        let slack = if self.clients.any() { 4_096 } else { 0 };
        let behind = through.iter().find(|(_, at)| at.0 + slack < most.0);
        match behind {
            None => Ok(()),
            Some((node, at)) => Err(format!(
                "{} has learned through {at}, others through {most}",
                self.names(&[*node])
            )),
        }
    }

    pub(super) fn agents_registered(&self) -> Result<(), String> {
        let missing: Vec<NodeIndex> = self
            .machines(Role::Agent)
            .filter(|(_, machine)| {
                !matches!(machine, SimNode::Agent(agent) if agent.registered_with().is_some())
            })
            .map(|(node, _)| node)
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        Err(format!("not registered: {}", self.names(&missing)))
    }

    fn frameworks_subscribed(&self) -> Result<(), String> {
        let ended = self.to_renew();
        if !ended.is_empty() && self.plan.scenario.has_random_requests() {
            return Err(format!("not restarted yet: {}", self.names(&ended)));
        }
        let missing: Vec<NodeIndex> = self
            .machines(Role::Framework)
            .filter(|(_, machine)| {
                matches!(machine, SimNode::Framework(f) if !f.driver().is_subscribed())
            })
            .map(|(node, _)| node)
            .collect();
        if missing.is_empty() {
            return self.instances_agree();
        }
        Err(format!("not subscribed: {}", self.names(&missing)))
    }

    fn frameworks_settled(&self) -> Result<(), String> {
        for (node, machine) in self.machines(Role::Framework) {
            if let SimNode::Framework(framework) = machine {
                if let Some(missing) = framework.missing() {
                    return Err(format!("{}: {missing}", self.names(&[node])));
                }
                self.knows_its_tasks(node, framework.driver(), framework.tasks())?;
            }
        }
        self.users_are_served()
    }

    /// Checks that a scheduler still has all of its running tasks in its list. A forgotten task
    /// would run forever, and perhaps twice.
    pub(super) fn knows_its_tasks(
        &self,
        node: NodeIndex,
        driver: &SchedulerDriver,
        tasks: Vec<(TaskId, Option<AgentId>)>,
    ) -> Result<(), String> {
        let Some(id) = driver.framework_id() else {
            return Ok(());
        };
        let known: BTreeSet<TaskId> = tasks.into_iter().map(|(id, _)| id).collect();
        let mut running = self.world.observer.tasks.running_of(id);
        match running.find(|task| !known.contains(*task)) {
            None => Ok(()),
            Some(task) => {
                let name = self.names(&[node]);
                Err(format!(
                    "{name}: {task} runs, but its scheduler does not list it"
                ))
            }
        }
    }

    /// Checks that schedulers, agents and hosts agree on which tasks run, and that masters and
    /// agents agree on which agents are registered.
    fn views_agree(&self) -> Result<(), String> {
        // Frameworks that have ended are not compared: it does not matter which states they
        // received last.
        let alive = |framework: &FrameworkId| {
            self.machines(Role::Framework)
                .any(|(node, _)| self.world.observer.frameworks.get(&node) == Some(framework))
        };
        let told = self.world.observer.tasks.disagreements(alive);
        if let Some(first) = told.first() {
            return Err(format!("{first} (and {} more)", told.len() - 1));
        }
        let ended = |id: &FrameworkId| self.world.observer.membership.has_ended(id);
        if let Some(left) = self.world.observer.tasks.left_behind(ended) {
            return Err(format!("{left} runs, its framework has ended"));
        }
        let mut running = 0;
        for (_, machine) in self.machines(Role::Agent) {
            if let SimNode::Agent(agent) = machine {
                let live = agent
                    .tasks()
                    .filter(|(.., state)| *state == TaskState::Running);
                running += live.count();
            }
        }
        let runs = self.world.observer.tasks.running();
        if running != runs {
            return Err(format!("agents know {running} running tasks, {runs} run"));
        }
        let is_in_order = self.plan.scenario.has_random_requests();
        if is_in_order && let Some(left) = self.orphans().first() {
            return Err(format!("{left} has no scheduler"));
        }
        self.registrations_agree()
    }

    /// Checks that each agent and each scheduler that considers itself registered is really
    /// registered with the leader, and connected to it.
    fn registrations_agree(&self) -> Result<(), String> {
        let mut connected = BTreeSet::new();
        let leading = self
            .machines(Role::Master)
            .find_map(|(_, machine)| match machine {
                SimNode::Master(master) => master.leading(),
                _ => None,
            });
        for (_, machine) in self.machines(Role::Master) {
            if let SimNode::Master(master) = machine
                && let Some(leading) = master.leading()
            {
                let known = leading.known_agents();
                connected.extend(known.filter(|(_, is)| *is).map(|(id, _)| id));
            }
        }
        for (node, machine) in self.machines(Role::Framework) {
            if let SimNode::Framework(framework) = machine
                && framework.driver().is_subscribed()
                && let Some(id) = framework.driver().framework_id()
                && leading.is_some_and(|leading| leading.is_subscribed(id) != Some(true))
            {
                let name = self.names(&[node]);
                return Err(format!("{name} is subscribed, but not for the leader"));
            }
        }
        for (node, machine) in self.machines(Role::Agent) {
            if let SimNode::Agent(agent) = machine
                && agent.registered_with().is_some()
                && let Some(id) = &agent.checkpoint().agent_id
                && !connected.contains(id)
            {
                let name = self.names(&[node]);
                return Err(format!(
                    "{name} thinks it is registered, the leader does not"
                ));
            }
        }
        Ok(())
    }

    /// Checks for leaked connections: no agent, scheduler or executor may have more than one open
    /// connection.
    fn no_leak(&self) -> Result<(), String> {
        for node in self.world.indices() {
            let node = self.world.node(node);
            let role = node.role;
            let open = node.outbound.len();
            if matches!(role, Role::Agent | Role::Framework | Role::Executor) && open > 1 {
                return Err(format!("{} holds {open} connections open", node.name));
            }
        }
        Ok(())
    }
}
