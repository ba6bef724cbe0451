# What breaks: the leader of the service scheduler dies while a slow app is being replaced.
# What must hold: at least 4 of its 5 instances serve, and the next leader ends the deployment.
cluster: { masters: 3, agents: 5 }
workload:
  - apps:
      files: [shop.json]
      behave: { /shop: { healthy_after: [10s, 20s] } }
operations:
  - { at: 60s, deploy: { files: [shop-2.json] } }
faults:
  - { when: deployment-started, jitter: 45s, crash: leader of services, for: 10s }
liveness: { after: 2min, within: 3min }
expect:
  serving: { /shop: 4 }
  at_most: { deployment_ms: 3min }
