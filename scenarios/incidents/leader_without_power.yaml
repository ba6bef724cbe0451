# What breaks: hosts lose power permanently: first a host with only an agent, then the host that
# also runs the leading master and the leading scheduler. The timeouts are those of `tepui init`.
# What must hold: each time, all instances are ready again within 25 seconds, without health checks.
cluster:
  masters: 3
  agents: 4
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s, mass_failure_timeout: 10min }
workload:
  - apps:
      definitions:
        - { id: /worker, cmd: ./worker, instances: 4, cpus: 0.1, mem: 32 }
      placed: { /worker: [agent-1, agent-2, agent-3, agent-4] }
faults:
  - { at: 10s, jitter: 3s, power_cut: agent-4 }
  - { at: 60s, jitter: 3s, power_cut: [leader, leader of services, agent-1] }
liveness: { heal: false, within: 1min }
expect:
  after_each_fault: { /worker: 25s }
  at_least: { agents_unreachable: 2 }
