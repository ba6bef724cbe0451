# What breaks: agents lose their connection at the very moment at which tasks are being launched on
# them (MESOS-1696, MESOS-1715): the master's launch and the agent's re-registration cross, or the
# launch is lost with the connection.
# What must hold: the agent decides whether the task runs. The master never reports a task as lost
# that an agent runs or is about to run. A launch that really never arrived is repeated.
seed: 21
cluster:
  masters: 3
  agents: 8
workload:
  - batch: { name: etl, jobs: 120, every: 100ms, lasts: [2s, 6s] }
faults:
  # Launches that never arrive: the connection breaks with them.
  - { at: 1500ms, drop: { kind: run, count: 2 }, every: 1s, times: 10 }
  - { when: offered, nth: 3, after: 1ms, reset: all agents, every: 401ms, times: 25 }
  - { when: offered, nth: 40, after: 1ms, crash: leader, for: 3s }
liveness: { after: 40s, within: 30s }
expect:
  always: [tasks.no-false-terminal, tasks.never-two-live-runs]
  at_least: { jobs_over: 120, faults: 20 }
