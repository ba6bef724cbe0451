# What breaks: the same as in leader_cut_from_election.yaml, with apps.
# What must hold: the same as there.
seed: 12
cluster:
  masters: 3
  agents: 20
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 60 }
  - batch: { name: etl, jobs: 60, every: 500ms, lasts: [1s, 5s] }
faults:
  - { when: leader-serves, after: 3s, partition: { isolate: leader, against: followers }, for: 20s }
  - { when: leader-serves, nth: 2, after: 25s, partition: { isolate: leader, against: followers }, for: 5s }
liveness: { after: 60s, within: 30s }
expect:
  serving: { /web: 60 }
  always: [masters.one-acting-leader]
  at_most: { elections: 4, tasks_lost: 5, agents_unreachable: 0 }
  at_least: { elections: 3, task_starts: 120 }
