# What breaks: an app reserves a whole host, and the agent often kills the tasks that borrow from it.
# What must hold: a job runs on the revocable resources with a GPU, and succeeds without a retry.
cluster:
  masters: 1
  agents: 1
  resources: "cpus:4;mem:4096;gpus:1;disk:1000;ports:[31000-32000]"
  revocable: "cpus:2;mem:1024"
workload:
  - apps: { definitions: [{ id: /web, cmd: ./web, cpus: 4, mem: 4096 }] }
  - jobs:
      definitions:
        - name: train
          command: sleep 20
          schedule: "R1/2026-01-01T00:00:10Z/PT1H"
          cpus: 2
          mem: 512
          gpus: 1
          retries: 0
          revocable: true
random:
  until: 30s
  reclaim: { per_minute: 30 }
liveness: { after: 60s }
expect:
  at_least: { job_runs: 1, task_starts: 3 }
  at_most: { job_runs_failed: 0, tasks_preempted: 0 }
