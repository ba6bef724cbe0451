# What breaks: a rack loses power permanently. The app may have only two instances in each rack, so
# the other two racks cannot take over.
# What must hold: at least 4 of 6 instances are ready, and all six are ready again within three
# minutes.
cluster:
  masters: 3
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
    - { count: 2, attributes: "rack:c" }
workload:
  - apps:
      definitions:
        - <<: { id: /cart, cmd: ./cart, instances: 6, constraints: [[rack, MAX_PER, "2"]] }
          constraints: [[rack, MAX_PER, "3"]] # fix
      placed: { /cart: [agent-1, agent-2, agent-3, agent-4, agent-5, agent-6] }
      behave: { /cart: { healthy_after: [10s, 30s] } }
faults:
  - { at: 10s, power_cut: rack=c }
liveness: { heal: false, within: 3min }
expect:
  serving: { /cart: 4 }
  after_each_fault: { /cart: 3min }
