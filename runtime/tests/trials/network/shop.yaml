# The database runs on host 1, which is never drained or powered off.
id: /shop
apps:
  - id: db
    cpus: 0.1
    mem: 256
    constraints: [[rack, IS, a]]
    container:
      type: MESOS
      docker: {image: "registry.example:5000/postgres"}
      volumes:
        - {containerPath: data, mode: RW, persistent: {size: 200}}
        - {containerPath: /var/lib/postgresql/data, hostPath: data, mode: RW}
    networks: [{mode: container}]
    secrets: {password: {source: shop/db}}
    env: {POSTGRES_PASSWORD: {secret: password}}
    healthChecks: [{protocol: MESOS_TCP, port: 5432, delaySeconds: 0, intervalSeconds: 2}]
  - id: api
    cpus: 0.1
    mem: 128
    instances: 3
    container: {type: MESOS, docker: {image: "registry.example:5000/python"}}
    networks: [{mode: container}]
    secrets: {password: {source: shop/db}}
    env: {RELEASE: v1, PGHOST: db, PGUSER: postgres, PGPASSWORD: {secret: password}}
    allowFrom: [/visitors]
    healthChecks: [{protocol: MESOS_HTTP, port: 8000, path: /health, delaySeconds: 0, intervalSeconds: 2}]
    publish: [{domain: shop.example, path: /api, port: 8000}]
  - id: web
    cpus: 0.1
    mem: 64
    instances: 3
    container: {type: MESOS, docker: {image: "registry.example:5000/nginx"}}
    networks: [{mode: container}]
    env: {RELEASE: v1}
    healthChecks: [{protocol: MESOS_HTTP, port: 80, path: /up, delaySeconds: 0, intervalSeconds: 2}]
    publish: [{domain: shop.example, port: 80}]
