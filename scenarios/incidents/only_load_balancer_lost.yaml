# What breaks: the host of a load balancer loses power for a minute.
# What must hold: the domain keeps answering. Its app is ready all the time, which is not enough.
cluster: { masters: 3, agents: 4 }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, instances: 2, publish: [shop.example] }]
      placed: { /web: [agent-3, agent-4] }
      balancers:
        - agent-1
        - agent-2 # fix
faults:
  - { at: 30s, power_cut: agent-1, for: 1min }
expect:
  serving: { /web: 2 }
  answering: { shop.example: 5s }
