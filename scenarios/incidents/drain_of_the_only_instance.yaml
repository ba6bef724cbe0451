# What breaks: the host of an app's only instance is drained. A plain drain stops the instance
# first.
# What must hold: one instance is always ready, so a second one must be started elsewhere first.
# Based on https://github.com/hashicorp/nomad/issues/11879
cluster: { masters: 3, agents: [{ count: 3, hostname: "node{n}.example" }] }
workload:
  - apps:
      definitions: [{ id: /wiki, cmd: ./wiki, constraints: [[hostname, UNIQUE]] }]
      placed: { /wiki: [node2.example] }
      behave: { /wiki: { healthy_after: [5s, 10s] } }
operations:
  - { at: 10s, scale: { app: /wiki, instances: 2 } } # fix
  - { at: 30s, operator: { drain: node2.example } }
liveness: { heal: false }
expect:
  serving: { /wiki: 1 }
