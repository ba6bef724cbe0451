# What breaks: four of ten agents are cut off for three minutes, long enough to be marked
# unreachable.
# What must hold: removals are bounded, no agent is removed permanently, and no task is killed: all
# agents return unchanged.
cluster: { masters: 3, agents: 50 }
workload:
  - service: { name: web, instances: 100, settings: { unreachable_replace_after: 1h } }
faults:
  - { at: 15s, partition: { isolate: 40% of agents }, for: 3min }
liveness: { after: 200s, within: 60s }
expect:
  at_most: { agents_removed: 0, agents_unreachable: 20, task_restarts: 0, tasks_killed: 0, tasks_lost: 0 }
  at_least: { agents_unreachable: 20 }
