# A whole rack is taken down permanently. The apps converge once their users have wiped the volumes
# there, and have scaled down what no longer fits.
cluster:
  masters: 1
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
workload:
  - replicated: { logic: services, instances: 1 }
operations:
  - { at: 50s, operator: { maintenance: [agent-3, agent-4] } }
  - { at: 52s, operator: { machines_down: [agent-3, agent-4] } }
liveness: { after: 60s, within: 6min }
