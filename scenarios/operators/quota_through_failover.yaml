# What breaks: one role has a guarantee and a limit of eight cpus and uses few of them, while
# another role requests the whole cluster. Leaders die before and after both request more.
# What must hold: every leader keeps eight of the twenty-four cpus for the first role, which gets
# exactly those when it requests them. The other role gets all the rest.
seed: 32
cluster: { masters: 3, agents: 6, resources: "cpus:4;mem:8192" }
workload:
  - service: { name: web, instances: 4, framework: { role: web } }
  - service: { name: greedy, instances: 1, resources: "cpus:1;mem:128", framework: { role: greedy } }
operations:
  - { at: 1s, operator: { quota: { role: web, guarantee: { cpus: 8 }, limit: { cpus: 8 } } } }
  - { at: 2s, operator: { weights: { greedy: 4 } } }
  - { at: 8s, scale: { service: greedy, instances: 30 } }
  - { at: 25s, scale: { service: web, instances: 20 } }
faults:
  - { at: 6s, crash: leader, for: 5s }
  - { at: 20s, crash: leader, for: 5s }
liveness: { after: 60s, within: 60s }
expect:
  always: [operators.done-is-kept]
  eventually: [leader, agents.registered, frameworks.subscribed, views.agree, operators.done]
  at_least: { task_starts: 32 }
  at_most: { task_starts: 32 }
