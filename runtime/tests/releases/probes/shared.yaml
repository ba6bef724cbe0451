# A small cluster for `tepui plan`, with a service and batch work.
machines:
  - { name: host, count: 4, resources: "cpus:8;mem:8192" }
running:
  - { name: web, role: services, instances: 3, shape: "cpus=2,mem=512" }
  - { name: render, role: batch, instances: 3, shape: "cpus=2,mem=512" }
