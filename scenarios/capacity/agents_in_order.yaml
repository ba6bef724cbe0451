# What breaks: the leader dies while a placement policy decides in which order agents are offered to
# the frameworks of three roles, whose tasks start and finish.
# What must hold: the order does not change who gets what. Every invariant of the allocator holds
# (shares are recounted, free resources are never forgotten or offered twice), the next leader
# orders by the mix of tasks that returning agents report, and all jobs finish.
seed: 4
cluster:
  masters: 3
  agents:
    - { count: 12, resources: "cpus:16;mem:65536;disk:1024" }
    - { count: 8, resources: "cpus:4;mem:16384;disk:1024" }
  agent_order: fgd
workload:
  - batch:
      name: small
      jobs: 120
      every: 200ms
      lasts: [2s, 8s]
      resources: "cpus:0.5;mem:256"
      framework: { role: small }
  - batch:
      name: large
      jobs: 24
      every: 1s
      lasts: [4s, 10s]
      resources: "cpus:12;mem:4096"
      framework: { role: large }
  - service: { name: web, instances: 20, framework: { role: web } }
faults:
  - { at: 15s, crash: leader, for: 10s }
liveness: { after: 60s, within: 60s }
expect:
  at_least: { jobs_over: 144, leader_changes: 1 }
