# What breaks: a host of the database loses power for a minute. The web app needs the database.
# What must hold: the site keeps answering, because a second instance of the database runs.
cluster: { masters: 3, agents: 4 }
workload:
  - apps:
      definitions:
        - id: /db
          cmd: ./db
          instances: 2 # fix
          constraints: [[hostname, UNIQUE]]
        - { id: /web, cmd: ./web, instances: 2, publish: [shop.example] }
      behave: { /web: { needs: /db } }
      placed: { /db: [agent-1], /web: [agent-2, agent-3] }
      balancers: [agent-2]
faults:
  - { at: 30s, power_cut: agent-1, for: 1min }
expect:
  answering: { shop.example: 5s }
