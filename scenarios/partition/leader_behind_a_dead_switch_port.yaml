# What breaks: all packets from and to the leader are dropped without any error, as by a dead switch
# port. Later the same happens only to the packets that the next leader sends.
# What must hold: the next leader sends its first offer within 3 s. The old leader steps down on its
# own, and no node follows it when its port works again.
seed: 32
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
  - { when: leader-serves, after: 5s, partition: { isolate: leader }, for: 20s }
  - { when: leader-serves, nth: 2, after: 30s, partition: { isolate: leader, direction: out }, for: 20s }
liveness: { after: 80s, within: 60s }
expect:
  serving: { /web: 30 }
  always: [masters.one-acting-leader]
  at_most: { failover_ms: 3000, agents_unreachable: 0 }
  at_least: { failovers: 2, jobs_over: 100 }
