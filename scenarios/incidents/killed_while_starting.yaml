# What breaks: a program takes longer to start than its health check allows, so each replacement for
# a lost instance is killed before it is ready.
# What must hold: all instances are ready again within five minutes of the loss of a host.
# Based on https://github.com/kubernetes/kubernetes/issues/6758
cluster: { masters: 3, agents: 3 }
workload:
  - apps:
      definitions:
        - id: /router
          cmd: ./router
          instances: 2
          healthChecks:
            - <<: { protocol: MESOS_HTTP, intervalSeconds: 5, timeoutSeconds: 2, gracePeriodSeconds: 20 }
              gracePeriodSeconds: 120 # fix
      placed: { /router: [agent-1, agent-2] }
      behave: { /router: { healthy_after: [50s, 90s] } }
faults:
  - { at: 10s, power_cut: agent-1 }
liveness: { heal: false, within: 5min }
expect:
  after_each_fault: { /router: 5min }
