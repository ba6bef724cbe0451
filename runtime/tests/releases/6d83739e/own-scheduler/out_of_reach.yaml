# A launch is lost with its connection, the agent is cut off until it counts as unreachable, and the
# leader dies. The agent returns without the task, to a leader that has no record of it. The
# scheduler still waits for the unreachable task, so the new leader has to report that it is gone.
cluster: { masters: 3, agents: 1 }
workload:
  - scheduler: { logic: backups, settings: { databases: 1 } }
faults:
  - { at: 150ms, partition: { isolate: agent-1 }, for: 150s }
  - { at: 130s, crash: leader, for: 1s }
liveness: { after: 200s, within: 3min }
