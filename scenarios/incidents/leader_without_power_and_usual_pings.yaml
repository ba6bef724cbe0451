# What breaks: the leader's host loses power, in a cluster whose node.toml sets no timeouts.
# What must hold: the host's instance is ready again within 90 seconds, as after the loss of any
# other host.
cluster:
  masters: 3
  agents: 3
  master: { leading: { agent_failover_timeout: 75s } }
workload:
  - apps:
      definitions:
        - { id: /worker, cmd: ./worker, instances: 3, cpus: 0.1, mem: 32 }
      placed: { /worker: [agent-1, agent-2, agent-3] }
faults:
  - { at: 10s, power_cut: [leader, leader of services, agent-1] }
liveness: { heal: false, within: 2min }
expect:
  after_each_fault: { /worker: 90s }
  at_least: { agents_unreachable: 1 }
