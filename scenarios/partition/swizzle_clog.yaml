# What breaks: a random part of the network is slowed down node by node and restored in another
# order, repeatedly (FoundationDB's swizzle-clogging).
# What must hold: no invariant is violated, and the cluster converges soon after the last slowdown.
cluster: { masters: 3, agents: 10 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 20 }
  - batch: { name: etl, jobs: 50, every: 500ms, lasts: [500ms, 5s] }
faults:
  - { at: 3s, every: 12s, times: 4, clog: { nodes: [2 masters, 5 agents, leader of services], delay: 1500ms, swizzle: 700ms }, for: 3s }
liveness: { after: 60s, within: 60s }
