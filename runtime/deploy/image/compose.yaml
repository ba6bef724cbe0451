# An insecure cluster on one host, for experiments. Docker hides the user of a connection, so this
# cluster can only be open to all users of the host and to all tasks, or be closed.
#   docker load -i tepui-VERSION.oci.tar
#   export TEPUI_IMAGE=tepui:VERSION TEPUI_OPEN_TO=10.248.0.0/24
#   docker compose up -d    # then open http://127.0.0.1:5050
name: tepui

x-part: &part
  image: ${TEPUI_IMAGE:?set it to the name that docker load has printed}
  restart: unless-stopped
  environment:
    TEPUI_MASTER: &masters 10.248.0.11:5050,10.248.0.12:5050,10.248.0.13:5050
    TEPUI_MASTERS: *masters
    TEPUI_OPEN_TO: ${TEPUI_OPEN_TO:?set it to 10.248.0.0/24, which gives all users of this host and all tasks control of the cluster}
    TEPUI_INSECURE_REGISTRIES: # from your shell, if it is set there
x-daemon: &daemon {<<: *part, cap_drop: [ALL]}
x-master: &master
  <<: *daemon
  command: master
x-agent: &agent {<<: *part, privileged: true}

services:
  master1:
    <<: *master
    networks: {default: {ipv4_address: 10.248.0.11}}
    ports: ["127.0.0.1:5050:5050"]
    volumes: ["master1:/var/lib/tepui"]
  master2:
    <<: *master
    networks: {default: {ipv4_address: 10.248.0.12}}
    ports: ["127.0.0.1:5060:5050"]
    volumes: ["master2:/var/lib/tepui"]
  master3:
    <<: *master
    networks: {default: {ipv4_address: 10.248.0.13}}
    ports: ["127.0.0.1:5070:5050"]
    volumes: ["master3:/var/lib/tepui"]
  agent1:
    <<: *agent
    command: agent --resources=ports:[31000-31009]
    networks: {default: {ipv4_address: 10.248.0.21}}
    ports: ["127.0.0.1:31000-31009:31000-31009"]
    volumes: ["agent1:/var/lib/tepui"]
  agent2:
    <<: *agent
    command: agent --resources=ports:[31010-31019]
    networks: {default: {ipv4_address: 10.248.0.22}}
    ports: ["127.0.0.1:31010-31019:31010-31019"]
    volumes: ["agent2:/var/lib/tepui"]
  service:
    <<: *daemon
    command: service --cron=10.248.0.32:4400 --mesos_role=services
    networks: {default: {ipv4_address: 10.248.0.31}}
    ports: ["127.0.0.1:8080:8080"]
  cron:
    <<: *daemon
    command: cron --mesos_role=batch
    networks: {default: {ipv4_address: 10.248.0.32}}
    ports: ["127.0.0.1:4400:4400"]

# The addresses are fixed, because the masters send them to commands that run on the host.
networks:
  default: {ipam: {config: [{subnet: 10.248.0.0/24}]}}
volumes: {master1: {}, master2: {}, master3: {}, agent1: {}, agent2: {}}
