# What breaks: agents are cut off from the leader, repeatedly and for a long time. Other faults are
# rare enough that a leader lasts until it hands over. Messages are lost and delayed meanwhile.
# What must hold: every invariant, with masters and agents of two releases.
cluster:
  masters: 3
  agents: 5
  release: former
  network: { loss: 1%, latency: { exponential: { least: 200us, mean: 3ms } } }
  master: { leading: { agent_ping_timeout: 3s } }
workload:
  - service: { name: web, instances: 6 }
random:
  strand: { per_minute: 2, for: [20s, 90s] }
  upgrade: { per_minute: 0.5 }
  crash: { per_minute: 0.5 }
  pause: { per_minute: 0.5 }
  one_way: { per_minute: 0.5, for: [1s, 30s] }
  slow_disk: { per_minute: 1 }
  reset: { per_minute: 2, of: [random master, random agent] }
liveness: { after: 3min, within: 180s, steady: 20s }
expect:
  always: [masters.leader-reaches-agents]
