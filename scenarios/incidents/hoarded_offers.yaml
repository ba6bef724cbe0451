# What breaks: a framework keeps every offer that it does not use. In Mesos, offers never expire.
# What must hold: an app can still scale up.
cluster:
  masters: 3
  agents: 4
  master:
    leading:
      hold_timeout: null
      offer_timeout:
        10s # fix
workload:
  - service: { name: greedy, instances: 1 }
  - apps: { definitions: [{ id: /web, cmd: ./web, instances: 2 }] }
faults:
  - { at: 10s, misbehave: { of: greedy, how: hoard }, for: 3min }
operations:
  - { at: 20s, scale: { app: /web, instances: 6 } }
expect:
  after_each_fault: { /web: 1min }
