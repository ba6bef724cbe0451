# A Compose project for the secure cluster. It has no replicas, because the hosts have no images.
name: wiki
services:
  db:
    image: wiki/db:3
    container_name: wiki_db
    scale: 0
    environment: {PASSWORD: composed}
    healthcheck: {test: [CMD, ready, --quick], interval: 7s, retries: 4}
    volumes: [data:/var/lib/db]
    shm_size: 8m
    stop_grace_period: 41s
    # No host fits, so the volume is never placed, and gets no backup at a later date.
    x-tepui: {constraints: [[rack, IS, none]]}
  web:
    image: wiki/web:3
    scale: 0
    command: serve --all
    restart: on-failure
    depends_on: {db: {condition: service_healthy}}
    configs: [{source: motd, target: /etc/motd}]
    x-tepui: {publish: [{domain: wiki.example, port: 8000, tls: none}]}
configs:
  motd: {content: Hello}
volumes:
  data:
    x-tepui: {backup: {every: daily, keepWeekly: 5, app: db, command: dump, restoreCommand: load}}
