# What breaks: no agent reaches the leader. A follower takes over, but the leader receives neither
# its prepare nor the refusals of its own heartbeats.
# What must hold: no other master acts while the leader's lease is valid. The hand-over succeeds
# once the messages arrive again.
cluster: { masters: 3, agents: 4 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 4 }
faults:
  - { at: 10s, partition: { isolate: leader, against: all agents }, for: 2min }
  - { at: 10s, drop: { to: leader, kind: prepare }, for: 30s }
  - { at: 10s, drop: { to: leader, kind: nack }, for: 30s }
liveness: { after: 130s, within: 60s }
expect:
  always: [masters.one-acting-leader]
  at_most: { task_starts: 4, agents_unreachable: 0 }
