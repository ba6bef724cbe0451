# What breaks: agents are killed with -9, one after the other and repeatedly, while their
# disks are slow: with launches, updates and acknowledgements under way at every step.
# What must hold: executors and their tasks go on without the agent, which takes them back when it
# returns; what executors said meanwhile, or what was not durable yet, they say again; no task that
# runs is lost or runs twice, and no update overtakes its record on disk.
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
