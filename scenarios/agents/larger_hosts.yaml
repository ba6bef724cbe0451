# What breaks: the hosts get more CPUs while their tasks run. Each agent is restarted with the new
# resources, and the leader dies meanwhile.
# What must hold: every agent keeps its id and its tasks. The masters learn the new resources, and
# the instances that did not fit before start on them.
seed: 17
cluster:
  masters: 3
  agents: 3
  resources: "cpus:4;mem:8192"
  agent: { reconfiguration_policy: additive }
workload:
  - service: { name: web, instances: 20, resources: "cpus:1;mem:128" }
faults:
  - { at: 8s, rolling_restart: { of: all agents, down: 500ms, pause: 2s, resources: "cpus:8;mem:8192" } }
  - { at: 11s, crash: leader, for: 2s }
liveness: { after: 20s, within: 60s }
expect:
  always: all
  eventually: [tasks.all-running]
  at_most: { task_restarts: 0, agents_unreachable: 0, agents_admitted: 3, task_starts: 20 }
  at_least: { task_starts: 20 }
