# What breaks: a framework keeps launching tasks on one agent, and acknowledges no update. The agent
# reaches its limit of tasks, and restarts while it is full.
# What must hold: the agent rejects further tasks and loses no stored update. Once the framework
# acknowledges again, all jobs complete. The service beside them is not disturbed.
cluster: { masters: 1, agents: 1, agent: { tasks_max: 6 } }
workload:
  - service: { name: web, instances: 1, resources: "cpus:0.1;mem:16" }
  - batch: { name: silent, jobs: 40, every: 500ms, lasts: [100ms, 200ms], resources: "cpus:0.1;mem:16" }
faults:
  - { at: 2s, misbehave: { of: silent, how: never_acknowledge }, for: 20s }
  - { at: 15s, crash: random agent, for: 200ms }
liveness: { after: 25s, within: 120s }
expect:
  always: all
  probes: [agent.rejection-not-stored]
  at_most: { agents_unreachable: 0 }
  at_least: { jobs_over: 40, tasks_lost: 7 }
