# What breaks: a program's start takes longer than its health check allows, so each replacement
# of a lost instance is killed before it serves.
# What must hold: all instances serve again within five minutes of the loss of a host.
# After https://github.com/kubernetes/kubernetes/issues/6758
cluster: { masters: 3, agents: 3 }
workload:
  - apps:
      definitions:
        - id: /router
          cmd: ./router
          instances: 2
          healthChecks:
            - <<: { protocol: MESOS_HTTP, intervalSeconds: 5, timeoutSeconds: 2, gracePeriodSeconds: 20 }
              gracePeriodSeconds: 120 # cure
      placed: { /router: [agent-1, agent-2] }
      behave: { /router: { healthy_after: [50s, 90s] } }
faults:
  - { at: 10s, power_cut: agent-1 }
liveness: { heal: false, within: 5min }
expect:
  after_each_fault: { /router: 5min }
