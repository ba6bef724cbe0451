# What breaks: an upgrade is abandoned half-way. All masters and half of the agents run the new
# release when everything is downgraded, agents first, as the manual describes. Then the upgrade
# starts again.
# What must hold: nodes of the previous release read the files that the new release wrote, and no
# task is lost because of that.
cluster:
  release: former
  masters: 3
  agents: 6
  master: { log: { snapshot_every: 32, retain: 8 } }
  agent: { snapshot_after_writes: 16 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 18 }
  - batch: { name: etl, jobs: 200, every: 200ms, lasts: [100ms, 3s] }
faults:
  - { at: 3s, rolling_restart: { of: all masters, down: 500ms, pause: 2s, release: present } }
  - { at: 12s, rolling_restart: { of: [agent-1, agent-2, agent-3], down: 500ms, pause: 1s, release: present } }
  - { at: 18s, rolling_restart: { of: [agent-1, agent-2, agent-3], down: 500ms, pause: 1s, release: former } }
  - { at: 24s, rolling_restart: { of: all masters, down: 500ms, pause: 2s, release: former } }
  - { at: 33s, rolling_restart: { of: all masters, down: 500ms, pause: 2s, release: present } }
  - { at: 42s, rolling_restart: { of: all agents, down: 500ms, pause: 1s, release: present } }
liveness: { after: 55s, within: 60s }
expect:
  serving: { /web: 18 }
  always: all
  at_most: { agents_unreachable: 0 }
  at_least: { task_starts: 200 }
