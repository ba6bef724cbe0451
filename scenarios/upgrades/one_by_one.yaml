# What breaks: only the processes that an upgrade replaces. A cluster of the previous release is
# upgraded in the documented order: masters, agents, schedulers. Old executors keep running under
# new agents.
# What must hold: nodes of both releases read each other's messages and files, no task is lost
# because of the upgrade, and no agent is marked unreachable.
cluster:
  release: previous
  masters: 3
  agents: 6
  master: { log: { snapshot_every: 32, retain: 8 } }
  agent: { snapshot_after_writes: 16 }
workload:
  - service: { name: web, instances: 18 }
  - batch: { name: etl, jobs: 200, every: 200ms, lasts: [100ms, 3s] }
faults:
  - { at: 5s, rolling_restart: { of: all masters, down: 1s, pause: 3s, release: present } }
  - { at: 20s, rolling_restart: { of: all agents, down: 500ms, pause: 2s, release: present } }
  - { at: 40s, rolling_restart: { of: all frameworks, down: 500ms, pause: 2s, release: present } }
liveness: { after: 50s, within: 60s }
expect:
  always: all
  at_most: { task_restarts: 0, agents_unreachable: 0 }
  at_least: { task_starts: 200 }
