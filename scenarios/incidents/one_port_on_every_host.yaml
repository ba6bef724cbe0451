# What breaks: a proxy has a fixed port on each of five hosts, and 90% of its instances must stay
# healthy. That rounds up to all five, so no instance may stop and no new one fits.
# What must hold: the deployment completes, one host at a time.
# Based on https://github.com/d2iq-archive/marathon/issues/3546
cluster: { masters: 3, agents: 5 }
workload:
  - apps:
      definitions:
        - id: /proxy
          cmd: ./proxy-1
          instances: 5
          requirePorts: true
          portDefinitions: [{ port: 31080 }]
operations:
  - at: 10s
    deploy:
      definitions:
        - id: /proxy
          cmd: ./proxy-2
          instances: 5
          requirePorts: true
          portDefinitions: [{ port: 31080 }]
          upgradeStrategy:
            <<: { minimumHealthCapacity: 0.9, maximumOverCapacity: 0 }
            minimumHealthCapacity: 0.8 # fix
liveness: { after: 15s, within: 1min }
expect:
  serving: { /proxy: 4 }
