# What breaks: the site with all instances of an app is cut off for 20 minutes, and returns.
# What must hold: its instances are not killed before their replacements are ready.
# By default the scheduler expunges an unreachable task immediately, and kills it when it returns.
cluster:
  masters: 3
  agents:
    - { count: 4, attributes: "dc:one" }
    - { count: 4, attributes: "dc:two" }
workload:
  - apps:
      definitions:
        - id: /shop
          cmd: ./shop
          instances: 4
          constraints: [[dc, CLUSTER, two]]
          healthChecks: [{ protocol: MESOS_HTTP, delaySeconds: 0, intervalSeconds: 10 }]
          unreachableStrategy: { inactiveAfterSeconds: 300, expungeAfterSeconds: 86400 } # fix
      behave: { /shop: { healthy_after: [10s, 20s] } }
faults:
  - { at: 60s, partition: { isolate: dc=two }, for: 20min }
liveness: { after: 23min, within: 2min }
expect:
  serving: { /shop: 4 }
