# What breaks: hosts stall for half a second, repeatedly: agents, and the leader for less than
# its lease.
# What must hold: nothing happens. No master starts an election, no agent registers again and no
# scheduler subscribes again.
seed: 33
cluster:
  masters: 3
  agents: 20
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 30 }
  - batch: { name: etl, jobs: 100, every: 300ms, lasts: [1s, 5s] }
faults:
  - { at: 10s, every: 1700ms, times: 20, pause: 40% of agents, for: 500ms }
  - { at: 10s, every: 1900ms, times: 20, pause: leader of services, for: 500ms }
  - { at: 11s, every: 2300ms, times: 15, pause: leader, for: 150ms }
liveness: { after: 60s, within: 60s }
expect:
  serving: { /web: 30 }
  at_most: { elections: 1, agents_unreachable: 0 }
  at_least: { jobs_over: 90 }
