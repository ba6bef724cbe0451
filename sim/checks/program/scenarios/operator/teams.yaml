# A greedy team fills the queue, hangs its backups and publishes domains that never answer. Another
# team's apps, backups and certificates must still come in time.
cluster:
  masters: 1
  agents: [{ count: 3, resources: "cpus:8;mem:8192;disk:2000;ports:[31000-32000]" }]
  master: { leading: { hold_timeout: 5min, offer_timeout: 30s } }
workload:
  - replicated: { logic: teams, instances: 1 }
  - replicated: { logic: greedy_queue, instances: 1, framework: { role: batch } }
random:
  mix: 45%
  crash_scheduler: { per_minute: 0.3, of: leader of teams, for: [100ms, 2s] }
  crash: { per_minute: 0.3, of: leader, for: [100ms, 2s] }
liveness: { after: 220s, within: 15min }
