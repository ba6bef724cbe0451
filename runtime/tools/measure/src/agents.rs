//! Simulated agents: connections that speak the agents' protocol.

use std::future::Future;
use std::sync::Arc;
use tepui_core::ids::AgentId;
use tepui_core::message::agent::{AgentRun, Reregistration, TaskReport, ToMaster};
use tepui_core::model::{AgentInfo, FrameworkInfo};
use tepui_core::resources::{Attributes, Resources, Role};
use tepui_process::net::Kind;
use tepui_process::net::Wire;
use tepui_process::net::dial::connect;

/// One simulated agent.
#[derive(Clone, Copy, Debug)]
pub struct Agent {
    /// The agent's number, from 0.
    pub index: usize,
}

impl Agent {
    /// The agent's id.
    ///
    /// # Panics
    /// Never: the id is made of letters and digits.
    #[must_use]
    pub fn id(&self) -> AgentId {
        AgentId::new(&format!("agent-{:05}", self.index))
            .expect("the ID contains only letters and digits")
    }

    /// The message with which the agent reregisters after an election, with these tasks.
    ///
    /// # Panics
    /// Never: the resources are valid.
    #[must_use]
    pub fn registration(
        &self,
        frameworks: Vec<Arc<FrameworkInfo>>,
        tasks: Vec<TaskReport>,
    ) -> ToMaster {
        let resources = Resources::parse(
            "cpus:32;mem:65536;disk:100000;ports:[31000-32000]",
            &Role::any(),
        );
        let attributes = Attributes::parse(&format!("rack:r{};zone:a", self.index % 100));
        let info = AgentInfo {
            id: Some(self.id()),
            hostname: format!("host-{:05}.example", self.index),
            ip: "127.0.0.1".to_owned(),
            port: 5051,
            resources: resources.expect("the resources are valid"),
            attributes: attributes.expect("the resources are valid"),
            domain: None,
            host: None,
        };
        ToMaster::Reregister(Arc::new(Reregistration {
            info: Arc::new(info),
            run: AgentRun(1),
            nonce: None,
            cluster: 0,
            executors: Vec::new(),
            frameworks,
            tasks,
            kept: Resources::default(),
            operations: Vec::new(),
            work_dir: None,
            version: tepui_core::wire::VERSION,
            is_tearing_down: false,
        }))
    }
}

/// Connects `count` agents to the master at `address`. Each connection is served by `run`.
///
/// # Errors
/// If the master does not accept a connection.
pub(crate) async fn start<F>(
    count: usize,
    address: &str,
    run: impl Fn(Agent, Wire) -> F,
) -> Result<(), String>
where
    F: Future<Output = Result<(), String>> + Send + 'static,
{
    for index in 0..count {
        let stream = connect(address, Kind::Agent).await;
        let stream = stream.map_err(|error| error.to_string())?;
        tepui_spawn::spawn(run(Agent { index }, stream));
    }
    Ok(())
}
