# What breaks: a framework fills the cluster with long tasks, and then an app scales up. The leading
# master dies while the victims are being stopped.
# What must hold: the app gets its instances, and no more tasks are preempted than it needs.
cluster:
  masters: 3
  agents: 3
  resources: "cpus:4;mem:8192;ports:[31000-32000]"
workload:
  - apps: { definitions: [{ id: /web, cmd: ./web, cpus: 3, instances: 0 }] }
  - batch:
      name: spark
      jobs: 12
      every: 100ms
      lasts: [2min, 2min]
      resources: "cpus:1;mem:512"
      framework: { role: batch }
operations:
  - { at: 1s, operator: { preemptible: { batch: true } } } # fix
  - { at: 10s, scale: { app: /web, instances: 2 } }
faults:
  - { when: task-preempted, after: 1ms, crash: leader, for: 5s, optional: true }
liveness: { after: 30s, within: 5min }
expect:
  at_most: { tasks_preempted: 6, deployment_ms: 15s }
