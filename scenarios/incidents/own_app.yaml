# What breaks: the leader of the app scheduler dies during the rolling update of an app that starts
# slowly.
# What must hold: at least 4 of its 5 instances are ready, and the next leader completes the
# deployment.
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
