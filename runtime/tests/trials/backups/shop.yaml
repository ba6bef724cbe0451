# The database follows the recipe in docs/apps/databases.md.
id: /shop
apps:
  - id: db
    image: registry.example:5000/postgres
    cpus: 0.1
    mem: 512Mi
    networks: [{mode: container}]
    env: {POSTGRES_PASSWORD: {secret: shop/db}}
    volumes: [{path: /var/lib/postgresql/data, size: 1Gi}]
    health: {cmd: pg_isready -h 127.0.0.1}
    backup:
      every: daily
      command: pg_dump -U postgres -Fc -Z0 -f $TEPUI_BACKUP_DIR/db.dump postgres
      restoreCommand: pg_restore -U postgres --exit-on-error -d postgres $TEPUI_BACKUP_DIR/db.dump
      test:
        command: test "$(psql -U postgres -Atc 'select count(*) from orders')" -gt 0
  - id: web
    image: registry.example:5000/web
    cpus: 0.1
    mem: 128Mi
    instances: 2
    networks: [{mode: container}]
    port: 8000
    health: /health
    env: {PGHOST: db, PGUSER: postgres, PGPASSWORD: {secret: shop/db}}
    publish: {domain: shop.example, tls: {secret: shop/tls}}
