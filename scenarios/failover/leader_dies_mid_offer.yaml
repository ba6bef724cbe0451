# What breaks: the leading master is killed (kill -9) while offers are outstanding and tasks are
# being launched. Its successor is killed too, as soon as it accepts agents and frameworks.
# What must hold: another master leads within seconds, and agents and schedulers find it
# automatically. No task is restarted, and every member of the queued work succeeds. The dead
# leader's offers become invalid, and new offers are sent.
seed: 7
cluster:
  masters: 3
  agents: 20
  resources: "cpus:16;mem:65536;ports:[31000-32000]"
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 100 }
  - jobs: {}
operations:
  - { at: 0s, submit: { name: etl, array: 1-30, behave: { runs_for: [1s, 10s] } } }
faults:
  - { when: { task-running: 50 }, crash: leader, for: 5s }
  - { when: leader-serves, nth: 2, after: 300ms, crash: leader, for: 5s }
liveness: { after: 30s, within: 60s }
expect:
  always: all
  submissions: { etl: { succeeds_within: 60s } }
  at_most: { task_starts: 130 }
  at_least: { elections: 3, task_starts: 130 }
