# Prints the ID of each row whose commit PostgreSQL has acknowledged.
id: /shop/writer
cmd: >-
  echo 'INSERT INTO sales VALUES (gen_random_uuid()) RETURNING id \watch 0.2' |
  /usr/lib/postgresql/15/bin/psql -XqAt -v ON_ERROR_STOP=1
cpus: 0.1
mem: 64
constraints: [[rack, IS, b]]
container: {type: MESOS, docker: {image: "registry.example:5000/python"}}
networks: [{mode: container}]
secrets: {password: {source: shop/db}}
env: {PGHOST: db, PGUSER: postgres, PGPASSWORD: {secret: password}}
