# What breaks: an app preempts for two instances, and no agent is left for its third. The master
# cannot evaluate the app's pattern, so the claim lists agents, and ends when that list is empty.
# What must hold: the scheduler keeps nothing back for that claim, and another app starts.
cluster:
  masters: 1
  agents: [{ count: 1, hostname: host-1 }, { count: 1, hostname: host-2 }]
  resources: "cpus:4;mem:8192;ports:[31000-32000]"
workload:
  - apps:
      definitions:
        - id: /first
          cmd: ./first
          cpus: 2
          instances: 0
          constraints: [[hostname, UNIQUE], [hostname, LIKE, '\w+-\w+.*']]
        - { id: /second, cmd: ./second, cpus: 1, instances: 0 }
  - batch:
      name: spark
      jobs: 2
      every: 100ms
      lasts: [20s, 20s]
      resources: "cpus:3;mem:512"
      framework: { role: batch }
operations:
  - { at: 1s, operator: { preemptible: { batch: true } } }
  - { at: 10s, scale: { app: /first, instances: 3 } }
  - { at: 20s, scale: { app: /second, instances: 2 } }
  - { at: 30s, scale: { app: /second, instances: 0 } }
  - { at: 35s, scale: { app: /first, instances: 0 } }
liveness: { after: 40s, within: 5min }
expect:
  # Each change of scale completes, except the one that asks for three instances.
  at_least: { tasks_preempted: 2, deployments: 3 }
