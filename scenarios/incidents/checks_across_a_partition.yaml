# What breaks: a rack is cut off for a minute. The scheduler's own health checks fail meanwhile, and
# it kills the rack's healthy instances when the rack returns.
# What must hold: all instances stay ready. Checks that the agents run do not cross the partition.
# Based on https://github.com/d2iq-archive/marathon/issues/3728
cluster:
  masters: 3
  agents: [{ count: 2, attributes: "rack:a" }, { count: 2, attributes: "rack:b" }]
workload:
  - apps:
      definitions:
        - id: /api
          cmd: ./api
          instances: 4
          constraints: [[hostname, UNIQUE]]
          unreachableStrategy: { inactiveAfterSeconds: 300, expungeAfterSeconds: 600 }
          healthChecks:
            - intervalSeconds: 5
              timeoutSeconds: 2
              protocol: MESOS_HTTP # fix
      behave: { /api: { healthy_after: 10s } }
faults:
  - { at: 30s, partition: { isolate: rack=b }, for: 1min }
liveness: { after: 3min }
expect:
  serving: { /api: 4 }
