name: nightly
schedule: 30 2 * * *
container: {type: MESOS, image: "registry.example:5000/postgres"}
networkGroup: /shop
command: psql -Atc 'SELECT item FROM orders'
secrets: {password: {source: shop/db}}
environmentVariables:
  - {name: PGHOST, value: db}
  - {name: PGUSER, value: postgres}
  - {name: PGPASSWORD, secret: password}
