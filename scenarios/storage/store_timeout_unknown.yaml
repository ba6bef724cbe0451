# What breaks: MESOS-1038. The leader's write is stored by all masters, but every answer to it is
# lost, so that the write times out; heartbeats continue.
# What must hold: the outcome of the write is unknown, so the leader steps down. The next leader
# finds the value, and never uses its position for another one.
cluster:
  kind: log
  masters: 3
  master: { store_timeout: 2s }
workload: [ { append: { clients: 1, every: 50ms } } ]
faults:
  - { when: leader-elected, after: 1s, drop: { to: leader, kind: accepted }, for: 4s }
liveness: { after: 15s, within: 10s }
expect:
  at_least: { elections: 2, appends: 20 }
  probes: [log.demoted-store-timeout, log.append-unknown]
