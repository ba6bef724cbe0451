# What breaks: the leading master is killed (kill -9) while two outside frameworks hold offers and
# launch tasks. Its successor is killed too, as soon as it accepts agents and frameworks.
# What must hold: another master leads within seconds, and agents and frameworks find it
# automatically. No running task is restarted. The dead leader's offers become invalid, and new
# offers are sent.
seed: 7
cluster:
  masters: 3
  agents: 20
  resources: "cpus:16;mem:65536"
workload:
  - service: { name: web, instances: 100 }
  - batch: { name: etl, jobs: 30, every: 500ms, lasts: [1s, 10s] }
faults:
  - { when: offered, nth: 2, after: 5ms, crash: leader, for: 5s }
  - { when: leader-serves, nth: 2, after: 300ms, crash: leader, for: 5s }
liveness: { after: 30s, within: 60s }
expect:
  always: all
  at_most: { task_restarts: 0 }
  at_least: { elections: 3, task_starts: 130 }
