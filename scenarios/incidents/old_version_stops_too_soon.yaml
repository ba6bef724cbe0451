# What breaks: a new version takes minutes to become ready, but the scheduler counts it as ready
# after a fixed time.
# What must hold: old instances stop only when new ones are really ready. A health check ensures
# that.
# Based on https://github.com/kubernetes/kubernetes/issues/15557, where the tool ignored the checks.
cluster: { masters: 3, agents: 3 }
workload:
  - apps:
      definitions: [{ id: /search, cmd: ./search-1, instances: 2 }]
      placed: { /search: [agent-1, agent-2] }
      behave: { /search: { healthy_after: [2min, 3min] } }
operations:
  - when: apps-placed
    deploy:
      definitions:
        - id: /search
          cmd: ./search-2
          instances: 2
          healthChecks: [{ protocol: HTTP, gracePeriodSeconds: 600 }] # fix
liveness: { heal: false, within: 5min }
expect:
  serving: { /search: 2 }
