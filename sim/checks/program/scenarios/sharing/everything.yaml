# Apps, the queue, jobs and another framework compete for a small cluster. The seed draws the sizes
# of the agents, the work, the marks and quotas of the roles, and the faults. More than half of the
# runs have no fault, because the bounds on time are checked only then.
cluster:
  masters: 1
  agents: 3
  random_resources:
    - "cpus:2;mem:2048;disk:1000;ports:[31000-31099]"
    - "cpus:3;mem:4096;disk:1000;ports:[31000-31099]"
    - "cpus:4;mem:2048;disk:1000;ports:[31000-31099]"
    - "cpus:4;mem:4096;disk:1000;ports:[31000-31099]"
    - "cpus:4;mem:4096;gpus:1;disk:1000;ports:[31000-31099]"
  revocable: "cpus:1;mem:512"
  master:
    leading:
      hold_timeout: 5min
      agent_ping_timeout: 3s
      max_agent_ping_timeouts: 2
      agent_reregister_timeout: 10s
workload:
  - replicated: { logic: sharing, name: services, instances: 1, framework: { role: services } }
  - replicated: { logic: queue, name: cron, instances: 1, framework: { role: batch } }
  - batch:
      name: spark
      jobs: 5
      every: 1s
      lasts: [5s, 25s]
      resources: "cpus:1;mem:512"
      framework: { role: spark, gpu_resources: true }
      settings: { retry_backoff_max: 2s }
variants:
  - { name: no other framework, share: 45%, batch: { arrivals: { random: { jobs: 0 } } } }
  - name: the settings of tepui init
    share: 35%
    master: { leading: { agent_order: gpupacking, offer_timeout: 30s } }
  - { name: short holds, share: 25%, master: { leading: { hold_timeout: 6s } } }
  - { name: offers expire, share: 30%, master: { leading: { offer_timeout: 5s } } }
  - { name: best fit, share: 30%, master: { leading: { agent_order: bestfit } } }
random:
  from: 2s
  share: 45%
  mix: 40%
  crash: { per_minute: 6, of: random master, for: [100ms, 3s] }
  crash_scheduler: { per_minute: 8, for: [100ms, 3s] }
  power_cut: { per_minute: 3, of: random agent, for: [1s, 10s] }
  torn: { per_minute: 2, of: random agent, for: [100ms, 2s] }
  pause: { per_minute: 3, of: random framework, for: [1s, 5s] }
  isolate: { per_minute: 3, of: random agent, for: [1s, 10s] }
  one_way: { per_minute: 2, of: random framework, for: [1s, 8s] }
  reset: { per_minute: 8, of: [random framework, random agent] }
  slow_disk: { per_minute: 3, of: leader }
  crash_executor: { per_minute: 4 }
  hoard: { per_minute: 2, of: spark, for: [5s, 15s] }
  reclaim: { per_minute: 10 }
  teardown: { per_minute: 1, of: leader of cron }
# A reservation on an agent that was away is found by the next search, after 10 minutes.
liveness: { after: 25s, within: 15min }
