//! Removes a framework that was torn down, or whose failover timeout has expired.

use super::super::notice::Notice;
use super::super::out::Out;
use super::super::tasks::generated_status;
use super::super::{Leading, Timer};
use super::framework::EndedFramework;
use alloc::sync::Arc;
use alloc::vec::Vec;
use tepui_core::allocator::arena::FrameworkIndex;
use tepui_core::message::agent::ToAgent;
use tepui_core::model::{Reason, TaskState};

impl Leading {
    /// Removes a framework whose removal is stored. Its offers become invalid, and the agents shut
    /// down its tasks and executors, now or when they return.
    pub(super) fn end_framework(
        &mut self,
        index: FrameworkIndex,
        timed_out: bool,
        out: &mut Out<'_>,
    ) {
        self.withdraw_framework(index);
        let framework_id = self.frameworks[index].id.clone();
        for agent in self.frameworks[index].presence.clone().into_keys() {
            if let Some(peer) = self.agents[agent].peer {
                let framework_id = framework_id.clone();
                let message = ToAgent::ShutdownFramework { framework_id };
                out.send_to_agent(peer, message);
            }
            let executors = self.agents[agent].executors.keys();
            let own: Vec<_> = executors.filter(|key| key.0 == index).cloned().collect();
            for (framework, executor) in own {
                self.remove_executor(agent, framework, &executor);
            }
        }
        let tasks: Vec<_> = self.tasks.of_framework(index).collect();
        let message = alloc::format!("Framework {framework_id} removed");
        for task in tasks {
            let record = &self.tasks[task];
            if let Some(agent) = record.agent
                && !record.info.mounts.is_empty()
                && !record.state.is_terminal()
            {
                // The task runs until its agent has stopped it.
                self.agents.set_unlisted_mounts(agent, true);
            }
            if self.tasks[task]
                .state
                .may_become_at_master(TaskState::Killed)
            {
                let reason = Reason::FrameworkRemoved;
                let id = self.tasks[task].info.task_id.clone();
                let mut status = generated_status(out.now, id, TaskState::Killed, reason, &message);
                status.agent_id = Some(self.tasks[task].info.agent_id.clone());
                self.tasks.note(task, &Arc::new(status));
                self.set_state(task, TaskState::Killed, Some(reason), out);
            }
            self.remove_task(task, out);
        }
        self.forget_framework(index, out);
        out.notice(Notice::FrameworkRemoved {
            framework_id,
            timed_out,
        });
    }

    fn forget_framework(&mut self, index: FrameworkIndex, out: &mut Out<'_>) {
        self.allocation.remove_framework(index);
        self.timers.cancel(&Timer::Failover(index));
        self.timers.cancel(&Timer::Heartbeat(index));
        let framework = self.frameworks.remove(index);
        self.inverse.forget_answers(&framework.id);
        if let Some(peer) = framework.peer {
            self.peers.remove(&peer);
            out.close(peer);
        }
        self.frameworks.keep_ended(EndedFramework {
            info: framework.info,
            tasks: self.tasks.forget_framework(index),
            registered_at: framework.registered_at,
            subscribed_at: framework.subscribed_at,
            ended_at: out.now.wall,
        });
    }
}
