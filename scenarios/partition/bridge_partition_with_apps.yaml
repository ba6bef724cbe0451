# What breaks: the same as in bridge_partition.yaml, with apps.
# What must hold: the same as there.
seed: 13
cluster:
  masters: 5
  agents: 20
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 60 }
  - batch: { name: etl, jobs: 40, every: 1s, lasts: [1s, 5s] }
faults:
  - { when: leader-serves, after: 3s, partition: { bridge: follower }, for: 40s }
liveness: { after: 60s, within: 30s }
expect:
  serving: { /web: 60 }
  always: [masters.one-acting-leader]
  at_most: { elections: 2, tasks_lost: 0, agents_unreachable: 0 }
  at_least: { task_starts: 100 }
