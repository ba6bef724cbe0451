id: /shop/db
cmd: >-
  test -e data/kept || od -An -N8 -tx8 /dev/urandom > data/kept;
  { cat data/kept; echo "variable:$PASSWORD file:$(cat password)"; } > new; mv new seen;
  exec sleep 900
cpus: 0.1
mem: 32
constraints: [[rack, IS, r1]]
env: {PASSWORD: {secret: db}}
secrets: {db: {source: shop/db}}
container:
  type: MESOS
  volumes:
    - {containerPath: data, mode: RW, persistent: {size: 8}}
    - {containerPath: password, secret: db}
