# What breaks: the leader stops responding while its connections stay open: its process is stopped,
# then the next leader's host loses power, then another leader is stopped.
# What must hold: agents and schedulers miss its heartbeats and query the other masters for the
# leader. The next leader sends its first offer within 3 s of the last heartbeat, without waiting
# for a connection to break, and no running task is disturbed.
seed: 31
cluster:
  masters: 3
  agents: 20
  network: { stall_timeout: 5min }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 30 }
  - batch: { name: etl, jobs: 200, every: 300ms, lasts: [1s, 5s] }
faults:
  - { when: leader-serves, after: 5s, pause: leader, for: 15s }
  - { when: leader-serves, nth: 2, after: 20s, power_cut: leader, for: 15s }
  - { when: leader-serves, nth: 3, after: 20s, pause: leader, for: 15s }
liveness: { after: 90s, within: 60s }
expect:
  serving: { /web: 30 }
  at_most: { failover_ms: 3000, agents_unreachable: 0 }
  at_least: { failovers: 3, jobs_over: 100 }
