# What breaks: agents lose power and masters are killed, repeatedly, while a framework reserves
# resources, creates, resizes and destroys volumes, and waits for each outcome.
# What must hold: an agent's resources always add up, whatever reservations and volumes were
# created. An operation that was reported as finished stays finished, and the framework receives the
# outcome of every operation.
seed: 11
cluster:
  masters: 3
  agents: 6
  resources: "cpus:4;mem:8192;disk:4096"
  master:
    leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 5, agent_reregister_timeout: 15s }
workload:
  - reserver: { operations: 300, framework: { role: store } }
  - batch: { name: etl, jobs: 30, every: 500ms, lasts: [1s, 5s] }
random:
  crash: { per_minute: 6, of: [random master], for: [100ms, 5s] }
  power_cut: { per_minute: 10, of: [random agent], for: [500ms, 5s] }
  reset: { per_minute: 20, of: 2 agents }
  one_way: { per_minute: 6, of: [random master, random agent], for: [500ms, 8s] }
liveness: { after: 60s, within: 180s }
