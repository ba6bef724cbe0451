# What breaks: an fsync fails once on a master's disk, and the kernel marks the pages clean, so that
# the next fsync reports success ("Can Applications Recover from fsync Failures?", ATC 2020).
# What must hold: the node stops at the first error, acknowledges nothing that may not be on disk,
# and never retries on the same file. The other masters continue, and the node restarts from what is
# on its disk.
seed: 9
cluster:
  masters: 3
  agents: 10
workload:
  - service: { name: web, instances: 30 }
faults:
  - { when: leader-elected, disk: { of: leader, fail_sync: true } }
  - { when: halted, after: 5s, start: all masters }
  - { when: leader-serves, after: 10s, disk: { of: follower, fail_sync: true } }
  - { when: leader-serves, after: 10s, crash: agent-3, for: 200ms }
  - { when: halted, nth: 2, after: 5s, start: all masters }
  # Now only what is on the disks counts. (Agents notice only the missing heartbeats.)
  - { at: 25s, power_cut: all masters, for: 1s }
liveness: { after: 40s, within: 120s }
expect:
  always: [log.acknowledged-survives, log.one-value]
  at_least: { halts: 1, task_starts: 30 }
