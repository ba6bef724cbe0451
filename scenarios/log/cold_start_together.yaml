# What breaks: MESOS-3280. All masters start at once on empty disks, and later lose power together,
# while the responses with which replicas discover each other are delayed.
# What must hold: a leader is elected within ten seconds each time, and a rejection is always sent,
# never dropped.
cluster: { kind: log, masters: 5 }
workload: [ { append: { clients: 2, every: 20ms } } ]
faults:
  - { at: 0s, delay: { kind: status-reply, by: 2s, name: late } }
  - { at: 0s, delay: { kind: pre-vote-reply, by: 300ms, count: 20, name: late } }
  - { at: 12s, power_cut: all masters, for: 1s }
  - { at: 25s, power_cut: all masters, for: 1s }
liveness: { after: 26s, within: 10s }
expect:
  eventually: [ { leader: { within: 10s } }, log.replicas-agree ]
  at_least: { elections: 2, appends: 100 }
