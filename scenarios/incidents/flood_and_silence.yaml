# What breaks: one framework floods the leader with calls, and another acknowledges no update.
# What must hold: an app is deployed as quickly as without them, and both recover afterwards.
cluster: { masters: 3, agents: 4 }
workload:
  - service: { name: noisy, instances: 2 }
  - batch: { name: silent, jobs: 20, every: 1s, lasts: [1s, 3s] }
  - apps: { definitions: [{ id: /web, cmd: ./web-1, instances: 4 }] }
faults:
  - { at: 5s, misbehave: { of: noisy, how: flood }, for: 20s }
  - { at: 5s, misbehave: { of: silent, how: never_acknowledge }, for: 20s }
operations:
  - { at: 10s, deploy: { definitions: [{ id: /web, cmd: ./web-2, instances: 4 }] } }
expect:
  serving: { /web: 4 }
  at_least: { deployments: 1 }
  at_most: { deployment_ms: 10s }
