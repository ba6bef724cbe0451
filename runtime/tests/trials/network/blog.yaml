id: /blog/db
cpus: 0.1
mem: 256
constraints: [[rack, IS, b]]
container:
  type: MESOS
  docker: {image: "registry.example:5000/postgres"}
  volumes:
    - {containerPath: data, mode: RW, persistent: {size: 200}}
    - {containerPath: /var/lib/postgresql/data, hostPath: data, mode: RW}
networks: [{mode: container}]
secrets: {password: {source: blog/db}}
env: {POSTGRES_PASSWORD: {secret: password}}
healthChecks: [{protocol: MESOS_TCP, port: 5432, delaySeconds: 0, intervalSeconds: 2}]
