# What breaks: MESOS-1265. The leader is stopped (SIGSTOP) for longer than its lease, and another
# master is elected. The old leader wakes up with a queue full of old events, and still acts as the
# leader.
# What must hold: each ballot has one leader. Replicas and agents reject the old leader's messages,
# and it steps down.
cluster: { masters: 3, agents: 5 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 10 }
  - batch: { name: etl, jobs: 40, every: 300ms, lasts: [200ms, 2s] }
faults:
  - { at: 4s, pause: leader, for: 3s }
  - { at: 12s, pause: leader, for: 900ms }
  - { at: 18s, pause: leader, for: 20s }
liveness: { after: 45s, within: 60s }
expect:
  serving: { /web: 10 }
  at_least: { elections: 3 }
