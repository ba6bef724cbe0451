# What breaks: small tasks take each CPU as soon as it becomes free, so a large job never fits. No
# role is preemptible.
# What must hold: the job starts within a minute, because the master holds capacity for it.
cluster:
  masters: 1
  agents: 1
  resources: "cpus:4;mem:8192;disk:1000"
  master:
    leading:
      hold_timeout:
        5min # fix
workload:
  - batch:
      name: small
      jobs: 100
      every: 200ms
      lasts: [4s, 12s]
      resources: "cpus:1;mem:128"
      framework: { role: other }
  - jobs:
      role: batch
      definitions:
        - { name: large, command: sleep 5, cpus: 4, schedule: "R1/2026-01-01T00:00:20Z/PT1H", epsilon: PT10M }
liveness: { after: 90s, within: 5min }
expect:
  on_time: { large: 1min }
  at_most: { tasks_preempted: 0 }
