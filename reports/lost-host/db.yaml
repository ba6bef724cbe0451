# The test hosts reach no registry, so this runs Debian's PostgreSQL instead of an image.
id: /shop/db
cmd: |
  PATH=/usr/lib/postgresql/15/bin:$PATH
  if [ ! -e data/pg ]; then
    echo "$POSTGRES_PASSWORD" | initdb -D data/pg -U postgres -A scram-sha-256 --pwfile=/dev/stdin
    echo 'host all all samenet scram-sha-256' >>data/pg/pg_hba.conf
  fi
  exec postgres -D data/pg -h 0.0.0.0 -p $PORT0 -k ''
cpus: 0.2
mem: 256
container:
  type: MESOS
  volumes: [{containerPath: data, mode: RW, persistent: {size: 500}}]
secrets: {password: {source: shop/db}}
env: {POSTGRES_PASSWORD: {secret: password}}
healthChecks: [{protocol: TCP, intervalSeconds: 2}]
