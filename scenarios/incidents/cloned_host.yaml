# What breaks: the disk of an agent with a volume is cloned to three hosts. Two clones boot at once,
# one of them with another name. The third boots later, while the original has no power. Then the
# leader changes while the original is down, and again while it runs.
# What must hold: no clone is ever accepted. In the end their disks are wiped, and they join as new
# agents.
cluster:
  masters: 3
  agents:
    - { count: 1, resources: "cpus:4;mem:8192;disk:4096" }
    - { count: 3, resources: "cpus:1;mem:64" }
  master:
    leading: { agent_ping_timeout: 3s, agent_failover_timeout: 15s }
workload:
  - apps:
      role: db
      definitions:
        - id: /db
          cmd: ./db
          portDefinitions: []
          container:
            type: MESOS
            volumes: [{ containerPath: data, mode: RW, persistent: { size: 64 } }]
faults:
  - { at: 20s, clone: { of: agent-1, to: agent-2 } }
  - { at: 20s, clone: { of: agent-1, to: agent-3, renamed: true } }
  - { at: 20s, clone: { of: agent-1, to: agent-4 }, for: 60s }
  - { at: 50s, power_cut: agent-1, for: 90s }
  - { at: 100s, crash: leader, for: 5s }
  - { at: 160s, crash: leader, for: 5s }
  - { at: 190s, wipe: [agent-2, agent-3, agent-4] }
expect:
  at_most: { clones_accepted: 0 }
  probes: [master.agent-duplicate]
