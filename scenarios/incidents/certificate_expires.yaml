# What breaks: the CA cannot be reached when a certificate must be renewed.
# What must hold: the scheduler tries again, and has a new certificate before the old one expires.
cluster: { masters: 1, agents: 2 }
workload:
  - apps:
      definitions: [{ id: /web, cmd: ./web, publish: [shop.example] }]
      balancers: [agent-1]
      certificates_expire: { shop.example: 8min }
faults:
  - at: 0s
    fail_ca: true
    for: 3min # fix
liveness: { after: 10min }
expect:
  answering: { shop.example: 0s }
