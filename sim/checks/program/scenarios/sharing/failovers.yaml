# Like everything.yaml, but the masters and both schedulers have standbys, and their leaders fail
# often. Agents restart, clocks jump, and operators drain agents and change marks.
cluster:
  masters: 3
  agents: 4
  random_resources:
    - "cpus:2;mem:2048;disk:1000;ports:[31000-31099]"
    - "cpus:4;mem:4096;disk:1000;ports:[31000-31099]"
    - "cpus:4;mem:4096;gpus:2;disk:1000;ports:[31000-31099]"
  revocable: "cpus:2;mem:512"
  master:
    leading:
      hold_timeout: 20s
      offer_timeout: 10s
      agent_ping_timeout: 3s
      max_agent_ping_timeouts: 2
      agent_reregister_timeout: 10s
workload:
  - replicated: { logic: sharing, name: services, instances: 2, framework: { role: services } }
  - replicated:
      { logic: queue, name: cron, instances: 2, framework: { role: batch }, settings: { requests: 20 } }
  - batch:
      name: spark
      jobs: 8
      every: 2s
      lasts: [5s, 30s]
      resources: "cpus:1;mem:512"
      framework: { role: spark, gpu_resources: true }
      settings: { retry_backoff_max: 2s }
random:
  from: 2s
  mix: 50%
  crash: { per_minute: 8, of: [leader, random agent], for: [100ms, 5s] }
  crash_scheduler: { per_minute: 8, of: leader of cron, for: [100ms, 5s] }
  pause: { per_minute: 4, of: [leader of cron, leader of services], for: [1s, 10s] }
  isolate: { per_minute: 4, of: leader, for: [1s, 10s] }
  one_way: { per_minute: 3, of: random agent, for: [1s, 10s] }
  reset: { per_minute: 8, of: [leader of cron, leader of services, random agent] }
  slow_disk: { per_minute: 4, of: random master }
  clock_jump: { per_minute: 1, of: leader of cron }
  drain: { per_minute: 1, for: [2s, 10s] }
  preemptible: { per_minute: 3, for: [2s, 20s] }
  hoard: { per_minute: 2, of: spark, for: [5s, 15s] }
  reclaim: { per_minute: 6 }
liveness: { after: 40s, within: 15min }
