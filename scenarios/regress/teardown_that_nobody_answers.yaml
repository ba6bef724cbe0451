# What breaks: no master responds while a framework is being torn down, and its scheduler's next
# reconciliation becomes due meanwhile. That reconciliation used to stay due, so the scheduler used
# a whole CPU until it got a response.
# What must hold: the scheduler waits for the response or for its own deadline, and time advances.
cluster: { masters: 3, agents: 3 }
workload:
  - service: { name: web, instances: 4 }
  - service: { name: other, instances: 2 }
faults:
  - { at: 14s, pause: all masters, for: 8s }
  - { at: 14500ms, teardown: web }
liveness: { after: 30s, within: 60s }
expect:
  always: [run.makes-progress]
  eventually: [leader, agents.registered, views.agree]
