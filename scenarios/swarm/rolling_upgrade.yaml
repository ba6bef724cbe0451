# What breaks: everything that `random_faults_3.yaml` breaks, while the cluster is upgraded from the
# previous release: masters, then agents. In addition, random processes are upgraded and downgraded.
# What must hold: the same as in that scenario, and nodes of both releases read each other's
# messages and files.
cluster:
  release: previous
  masters: 3
  spare_masters: 6
  agents: 20
  resources: "cpus:4;mem:8192;disk:4096"
  network: { loss: 0.5%, duplication: 0.5%, latency: { exponential: { least: 200us, mean: 1ms } } }
  clock: { skew: 5s, drift_ppm: 300 }
  host: { late: 4%, late_by: 5s }
  master:
    log: { snapshot_every: 64, retain: 16 }
    leading: { agent_ping_timeout: 1s, max_agent_ping_timeouts: 5, agent_reregister_timeout: 15s }
workload:
  - service: { name: web, instances: 30, framework: { role: web } }
  - service: { name: old, instances: 10, framework: { role: old, partition_aware: false } }
  - service: { name: brief, instances: 5, framework: { role: brief, failover_timeout: 5s } }
  - batch: { name: etl, jobs: 60, every: 500ms, lasts: [500ms, 8s], framework: { role: etl }, settings: { arrivals: { random: { failures_per_mille: 50 } } } }
  - reserver: { operations: 40, framework: { role: store } }
faults:
  - { at: 5s, rolling_restart: { of: all masters, down: 500ms, pause: 4s, release: present } }
  - { at: 20s, rolling_restart: { of: all agents, down: 500ms, pause: 1s, release: present } }
random:
  mix: 60%
  upgrade: { per_minute: 12, of: [random master, random agent, random framework], for: [100ms, 5s] }
  crash: { per_minute: 6, of: [random master, random agent], for: [100ms, 5s] }
  power_cut: { per_minute: 6, of: [random agent], for: [500ms, 10s] }
  wipe: { per_minute: 1, for: [500ms, 5s] }
  rot: { per_minute: 0.5, for: [500ms, 5s] }
  cut: { per_minute: 0.5, for: [500ms, 5s] }
  old_copy: { per_minute: 1, for: [500ms, 5s] }
  rot_two: { per_minute: 0.5, for: [500ms, 5s] }
  pause: { per_minute: 4, of: [random master, random agent], for: [100ms, 8s] }
  isolate: { per_minute: 6, of: [random master, random agent], for: [500ms, 12s] }
  one_way: { per_minute: 6, of: [random master, random agent], for: [500ms, 12s] }
  halves: { per_minute: 3, for: [500ms, 8s] }
  relay: { per_minute: 2, for: [1s, 8s] }
  strand: { per_minute: 1, for: [5s, 50s] }
  clog: { per_minute: 3, for: [500ms, 5s] }
  reset: { per_minute: 10, of: 3 agents }
  fail_sync: { per_minute: 1, for: [500ms, 5s] }
  disk_full: { per_minute: 1, of: [random agent], for: [1s, 10s] }
  slow_disk: { per_minute: 4, for: [500ms, 5s] }
  clock_jump: { per_minute: 2 }
  masters: { per_minute: 3 }
  lossy: { per_minute: 2, for: [500ms, 5s] }
  drain: { per_minute: 6, for: [2s, 20s] }
  deactivate: { per_minute: 6, for: [1s, 10s] }
  mark_gone: { per_minute: 1 }
  maintenance: { per_minute: 3, for: [4s, 20s] }
  quota: { per_minute: 6, for: [3s, 20s] }
  weight: { per_minute: 3 }
  reserve: { per_minute: 6, for: [1s, 20s] }
  crash_scheduler: { per_minute: 6, for: [100ms, 10s] }
  crash_executor: { per_minute: 12 }
  forget: { per_minute: 1, for: [100ms, 5s] }
  scale: { per_minute: 10 }
  teardown: { per_minute: 2, for: [2s, 10s] }
  drift: { per_minute: 2, for: [2s, 20s] }
variants:
  - name: nothing heals by itself what was lost on its way
    share: 50%
    scheduler: { reconcile_interval: 0s }
    service: { kill_retry_interval: 10h }
    batch: { kill_retry_interval: 10h }
  - name: the registrar does not wait for slow disks
    share: 25%
    master: { registry: { store_timeout: 300ms } }
liveness: { after: 60s, within: 180s, steady: 50s }
