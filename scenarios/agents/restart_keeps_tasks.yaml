# What breaks: agents are repeatedly killed with -9, one at a time, while their disks are slow.
# Launches, updates and acknowledgements are in flight at every step.
# What must hold: executors and their tasks keep running without the agent, which recovers them when
# it returns. Executors resend the updates that were sent meanwhile or were not durable yet. No
# running task is lost or runs twice, and no update is sent before its record is on disk.
seed: 31
cluster:
  masters: 3
  agents: 6
workload:
  - service: { name: web, instances: 18 }
  - batch: { name: etl, jobs: 150, every: 100ms, lasts: [100ms, 2s] }
faults:
  - { at: 500ms, disk: { of: all agents, slow: 20ms } }
  - { at: 1s, crash: random agent, for: 200ms, every: 250ms, times: 80 }
liveness: { after: 25s, within: 60s }
expect:
  always: all
  at_most: { task_restarts: 0, agents_unreachable: 0 }
  at_least: { faults: 80, jobs_over: 150, task_starts: 168 }
