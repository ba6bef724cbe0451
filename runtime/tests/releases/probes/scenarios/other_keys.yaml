# The keys and aliases that no scenario in the repository uses. This file is loaded, but not run.
cluster:
  masters: 3
  agents: [{ count: 3, hostname: "web{n}" }]
  master: { ping_interval: 400ms }
  release: previous
workload:
  - apps:
      role: web
      definitions:
        - { id: /shop, cmd: ./shop, instances: 2 }
        - { id: /files, volumes: { data: {} }, apps: [] }
  - jobs:
      definitions: [{ name: backup, command: ./backup, schedule: R//PT1M }]
      behave: { backup: { runs_for: 5s } }
faults:
  - { at: 20s, restart_app: /shop }
  - { at: 25s, move_volume: { app: /shop, from: web1, to: web2, copy_takes: 1s, timeout: 1min } }
  - { at: 30s, restore_volume: { volume: /files/data, may_fail: true } }
  - { when: operation-copying, crash: web3 }
  - { at: 40s, fail_tasks: web1, for: 10s }
  - { at: 60s, fail_checks: /shop, for: 10s }
  - { at: 80s, operator: { drain: web1, start_first: true, timeout: 5min } }
  - { at: 100s, operator: { maintenance: web2, starts_in: 1h, lasts: 2h } }
  - { at: 120s, rolling_restart: { of: masters, release: current } }
expect:
  must_be_ready: { /shop: 1 }
  no_overlap: [backup]
