# What breaks: Chronos 520. The scheduler loses power twice: once while its framework id is in
# flight, and once when it has the id but its slow disk may not. Each time it may register as a new
# framework, and leave behind an orphaned framework that holds offers.
# What must hold: nothing is launched under an id that is not durable. The orphaned frameworks
# expire after their timeout, and their offers go to other frameworks. Every instance is started
# once.
cluster: { masters: 3, agents: 4 }
workload:
  - service: { name: web, instances: 8, framework: { failover_timeout: 5s } }
faults:
  - { at: 0s, disk: { of: web, slow: 400ms }, for: 6s }
  - { when: framework-subscribed, power_cut: web, for: 300ms }
  - { when: subscribed, after: 200ms, power_cut: web, for: 300ms }
  - { at: 20s, power_cut: web, for: 300ms }
liveness: { after: 40s, within: 30s }
expect:
  at_least: { faults: 4, frameworks_removed: 1, task_starts: 8 }
  at_most: { task_starts: 8 }
