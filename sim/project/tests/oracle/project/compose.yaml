# Each rule of the specification for combining files, as a case for the comparison.
name: rules
include:
  - {path: part/compose.yaml, env_file: part/variables}
x-common: &common
  image: app:${TAG:-none}
  environment: &variables {SHARED: anchor, NUMBER: 010, FLOAT: 1.50, FLAG: TRUE, WORD: yes}
services:
  web:
    <<: *common
    command: sh -c 'echo "$$HOME ${QUOTED}"' "a b" c\ d
    env_file: [variables, {path: absent, required: false}]
    environment:
      <<: *variables
      DEFAULTS: ${UNSET-a}${EMPTY-b}${EMPTY:-c}${TAG:+d}${EMPTY+e}${UNSET:-${TAG}}
      PROJECT: $COMPOSE_PROJECT_NAME
      FROM_SHELL:
      UNSET:
      LINES: $LINES
      SINGLE: $SINGLE
    ports: ["8080:80", "127.0.0.1:9000-9001:9000-9001", "53:53/udp", 3000, {target: 81, published: "8081"}]
    volumes: [data:/data, ./part:/part:ro, /anonymous, {type: tmpfs, target: /memory}]
    depends_on: [base]
  base:
    extends: {file: part/compose.yaml, service: part}
    entrypoint: []
    environment: [OWN=1, "EQUALS=a=b"]
  reset:
    <<: *common
    ports: ["1000:1000"]
    volumes: [data:/data]
    depends_on: {base: {condition: service_completed_successfully}}
  cleared: {extends: base, volumes: !reset []}
  refilled:
    extends: cleared
    volumes: [data:/data]
    command: printf "a\nb" 'c\td'
    environment: {LARGE: 1000000.0}
    env_file: [part/variables, variables]
    depends_on: {active: {condition: service_healthy}}
  emptied:
    image: kept
    command: dropped
    volumes: [data:/data]
    env_file: [variables, part/variables, variables, absent]
    environment:
      UNSET: dropped
      DAY: 2024-1-5
      NO_DAY: 2023-02-29
      TIME: 2024-01-05 10:11:12.123456789123
      NO_ZONE: 2024-01-05T10:11:12
      UTC: 2024-01-05T10:11:10Z
      OFFSET: 2024-01-05t1:2:3.50-05:30
  active: {image: a, profiles: [chosen]}
  inactive: {image: a, profiles: [other]}
volumes: {data: }
