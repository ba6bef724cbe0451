# What breaks: a gang uses all hosts when a second gang and an array arrive, and the scheduler's
# leader dies.
# What must hold: the first gang is not stopped, and the others run after it.
cluster: { masters: 3, agents: 4, resources: "cpus:4;mem:8192;ports:[31000-32000]" }
workload:
  - jobs: { role: batch }
operations:
  - { at: 5s, submit: { name: train, hosts: 4, cpus: 4, behave: { runs_for: 1min } } }
  - { at: 15s, submit: { name: tune, hosts: 4, cpus: 4, behave: { runs_for: 30s } } }
  - { at: 20s, submit: { name: sweep, array: 1-20, cpus: 2, behave: { runs_for: [5s, 10s] } } }
faults:
  - { at: 30s, crash: leader of cron, for: 10s }
expect:
  submissions:
    train: { starts_within: 5s, interruptions: 0 }
    tune: { starts_within: 90s, succeeds_within: 2min }
    sweep: { succeeds_within: 2min }
