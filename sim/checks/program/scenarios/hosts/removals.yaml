# Removes the host of the leader and a lost host, and drains another, under random faults. Any of
# these operations may fail, but each must end.
cluster: { masters: 5, agents: 6 }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, instances: 6 }]
operations:
  - { at: 10s, operator: { remove_host: [agent-1, leader], timeout: 1min, may_fail: true } }
  - { at: 15s, operator: { drain: agent-3, routed_first: true, timeout: 30s, may_fail: true } }
  - { at: 20s, operator: { remove_host: [agent-2, master-2], timeout: 2min, may_fail: true } }
faults:
  - { at: 5s, power_cut: agent-2 }
  - { when: operation-removing-master, optional: true, jitter: 1s, crash: leader, for: 3s }
  - { when: operation-revoking, optional: true, crash: leader, for: 3s }
random:
  crash: { per_minute: 3, of: [leader, random agent], for: [1s, 5s] }
  isolate: { per_minute: 2, of: [leader, random agent], for: [1s, 10s] }
liveness: { after: 150s, within: 2min }
