# What breaks: an operator revokes a host and deletes a token while the leader is cut off. Then each
# later leader dies, and a master loses its disk.
# What must hold: once the operator has been told that it is done, no leader accepts the host or the
# token, not even if the host repeats its join.
seed: 1
cluster: { masters: 3, agents: 2 }
workload:
  - service: { name: web, instances: 2 }
operations:
  - { at: 8s, operator: { join_host: 1 } }
  - { at: 8s, operator: { create_token: 1 } }
  - { at: 12s, operator: { revoke_host: 1 } }
  - { at: 12s, operator: { delete_token: 1 } }
  - { at: 45s, operator: { join_host: 1 } }
faults:
  - { at: 12s, partition: { isolate: leader }, for: 10s }
  - { at: 30s, crash: leader, for: 5s }
  - { at: 50s, wipe: leader, for: 2s }
  - { at: 70s, crash: leader, for: 5s }
liveness: { after: 80s, within: 60s }
expect:
  always: [operators.revoked-stays-revoked]
  at_least: { leader_changes: 3 }
