//! The invariants that involve only the records of resource operations.

use super::Operations;
use alloc::format;
use alloc::string::String;

impl Operations {
    /// Checks that every operation is listed under its agent and, if it has an id, under its
    /// framework.
    pub(crate) fn are_found_everywhere(&self) -> Result<(), String> {
        for (uuid, record) in &self.by_uuid {
            if !self.on_agent[record.agent].contains(uuid) {
                return Err(format!("operation {uuid} is on no agent"));
            }
        }
        let on_agents: usize = self.on_agent.iter().map(|(_, own)| own.len()).sum();
        let known = self.by_uuid.len();
        if on_agents != known {
            return Err(format!("{known} operations, {on_agents} on agents"));
        }
        let names = self
            .by_name
            .iter()
            .flat_map(|(framework, own)| own.iter().map(move |name| (framework, name)));
        let mut count = 0;
        for (framework, ((id, _), uuid)) in names {
            let record = self.by_uuid.get(uuid);
            let is_its_own = record.is_some_and(|record| {
                record.framework_id.as_ref() == Some(framework)
                    && record.status.operation_id.as_ref() == Some(id)
            });
            if !is_its_own {
                return Err(format!("{id} of {framework} names no operation"));
            }
            count += 1;
        }
        let named = self
            .by_uuid
            .values()
            .filter(|record| record.framework_id.is_some() && record.status.operation_id.is_some());
        if named.count() == count {
            return Ok(());
        }
        Err(format!("{count} names, and not one for each operation"))
    }
}
