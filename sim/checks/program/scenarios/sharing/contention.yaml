# A small, full cluster without faults, in which the rare cases of everything.yaml are common: apps
# with volumes in a preemptible role, guarantees, gangs, apps that crash, and holds that time out.
cluster:
  masters: 1
  agents: 2
  resources: "cpus:4;mem:4096;disk:1000;ports:[31000-31099]"
  master: { leading: { hold_timeout: 3s } }
workload:
  - replicated:
      logic: sharing
      name: services
      instances: 1
      framework: { role: services }
      settings: { every: 3s, absent: 0, crashing: 20, preemptible: 30, quotas: 70 }
  - replicated:
      logic: queue
      name: cron
      instances: 1
      framework: { role: batch }
      settings: { every: 1s, gangs: 45, jobs: 25, shares: 0 }
  - batch:
      name: spark
      jobs: 3
      every: 1s
      lasts: [5s, 25s]
      resources: "cpus:1;mem:512"
      framework: { role: spark }
      settings: { retry_backoff_max: 2s }
liveness: { after: 25s, within: 15min }
