# What breaks: three machines are scheduled for maintenance, taken down and brought back up.
# Meanwhile the leader dies twice, and one of the machines is cut off when it goes down.
# What must hold: no leader offers resources of a machine that is down. Its agents shut down and
# their tasks run elsewhere. Once it is up, its agents join again under new ids.
seed: 31
cluster:
  masters: 3
  agents: 8
  master: { leading: { agent_ping_timeout: 5s, max_agent_ping_timeouts: 5 } }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 30 }
operations:
  - { at: 8s, operator: { maintenance: [agent-1, agent-2, agent-3] } }
  - { at: 18s, operator: { machines_down: [agent-1, agent-2, agent-3] } }
  - { at: 70s, operator: { machines_up: [agent-1, agent-2, agent-3] } }
faults:
  - { at: 17s, partition: { isolate: agent-3 }, for: 30s }
  - { at: 19s, crash: leader, for: 5s }
  - { at: 40s, crash: leader, for: 5s }
liveness: { after: 80s, within: 60s }
expect:
  always: [operators.done-is-kept, operators.set-aside-is-not-offered]
  at_least: { agents_admitted: 11, agents_removed: 3 }
