# The scheduler of the queue restarts while its members are preempted, so that it learns their ends
# from a reconciliation. Its framework is also torn down while members run.
cluster:
  masters: 1
  agents: 2
  resources: "cpus:4;mem:4096;disk:1000;ports:[31000-31099]"
  master: { leading: { hold_timeout: 5min } }
workload:
  - replicated:
      { logic: sharing, name: services, instances: 1, framework: { role: services }, settings: { absent: 0, every: 2s } }
  - replicated:
      { logic: queue, name: cron, instances: 1, framework: { role: batch }, settings: { every: 500ms, shares: 0 } }
faults:
  - { when: task-preempted, after: 100ms, crash: leader of cron, for: 3500ms, optional: true }
  - { when: task-preempted, nth: 3, after: 100ms, crash: leader of cron, for: 3500ms, optional: true }
random:
  from: 2s
  teardown: { per_minute: 3, of: leader of cron }
liveness: { after: 25s, within: 15min }
