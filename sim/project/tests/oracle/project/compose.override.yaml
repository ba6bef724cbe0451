services:
  web:
    ports: ["8080:80", "8082:82"]
    volumes: [./other:/data]
    environment: [SHARED=override]
    depends_on: {active: {condition: service_healthy}}
  reset:
    ports: !override ["2000:2000"]
    volumes: !reset []
    command: [a, "1"]
  refilled:
    env_file: [part/variables]
    depends_on: [active]
  emptied:
    image:
    command:
    volumes: [./other:/data]
    env_file: [{path: absent, required: false}]
    environment: {UNSET: }
---
services:
  emptied:
    volumes: [data:/data]
