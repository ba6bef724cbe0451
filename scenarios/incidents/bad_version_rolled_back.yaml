# What breaks: a new version never becomes healthy and is rolled back, while masters and schedulers
# crash and lose their connections at random.
# What must hold: at least 4 of 5 instances are ready, and the old version is restored.
cluster: { masters: 3, agents: 5 }
workload:
  - apps:
      files: [shop.json]
      placed: { /shop: [agent-1, agent-2, agent-3, agent-4, agent-5] }
operations:
  - { at: 10s, deploy: { files: [shop-2.json], behave: { /shop: { never_healthy: true } } } }
  - { at: 40s, roll_back: /shop }
random:
  from: 5s
  until: 60s
  crash: { per_minute: 10, of: [leader, leader of services], for: [1s, 5s] }
  reset: { per_minute: 10 }
expect:
  serving: { /shop: 4 }
  at_least: { deployments: 1 }
