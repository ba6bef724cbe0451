# What breaks: three of five agents lose power permanently. The timeouts are those of `tepui init`.
# What must hold: the masters stop waiting for them after ten minutes, and their instances become
# ready elsewhere.
cluster:
  masters: 3
  agents: 5
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s, mass_failure_timeout: 10min }
workload:
  - apps:
      definitions:
        - { id: /worker, cmd: ./worker, instances: 5, cpus: 0.1, mem: 32 }
      placed: { /worker: [agent-1, agent-2, agent-3, agent-4, agent-5] }
faults:
  - { at: 10s, power_cut: [agent-1, agent-2, agent-3] }
liveness: { heal: false, within: 11min }
expect:
  after_each_fault: { /worker: 10min25s }
  at_least: { agents_unreachable: 3 }
