# What breaks: a job is due every minute and takes over half an hour, so its runs fill the cluster.
# What must hold: the app can still scale up.
cluster: { masters: 3, agents: 3, resources: "cpus:4;mem:8192;disk:10240;ports:[31000-32000]" }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, cpus: 1, instances: 2 }]
  - jobs:
      role: batch
      definitions:
        - { name: cleanup, command: ./cleanup, schedule: R//PT1M, concurrent: true, cpus: 1 }
      behave: { cleanup: { runs_for: [30min, 40min] } }
operations:
  - { at: 1s, operator: { quota: { role: batch, limit: { cpus: 6 } } } } # fix
  - { at: 12min, scale: { app: /web, instances: 6 } }
  # The runs that wait would keep the cluster from settling.
  - at: 13min
    deploy:
      definitions:
        - { name: cleanup, command: ./cleanup, schedule: R//PT1M, disabled: true, cpus: 1 }
liveness: { after: 13min10s, within: 1min }
expect:
  at_least: { deployments: 1 }
