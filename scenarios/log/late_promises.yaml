# What breaks: master-1 restarts and campaigns, but the promises of the others are delayed. They
# elect another leader, and only then do their promises arrive.
# What must hold: promises that old give no lease, so master-1 never acts beside the other leader.
cluster: { kind: log, masters: 3, master: { campaign_timeout: 20s } }
faults:
  - { at: 0s, drop: { from: [master-2, master-3], kind: pre-vote }, for: 4s }
  - { at: 2s, crash: master-1, for: 500ms }
  - { at: 2s, hold: { from: [master-2, master-3], to: master-1, kind: promise, name: late } }
  - { at: 4s, partition: { isolate: [master-1], against: masters }, for: 3s }
  - { at: 7001ms, release: late }
operations:
  - { at: 1s, append: { to: master-1, value: before } }
liveness: { after: 10s, within: 20s }
expect:
  always: [masters.one-acting-leader]
  at_least: { elections: 2 }
