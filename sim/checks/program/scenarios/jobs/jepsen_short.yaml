# The hosts, jobs and assertions of jepsen.yaml at a fraction of its cost, for many seeds. The idle
# time is left out, agents are unreachable after 20 s, and the masters send fewer heartbeats.
cluster:
  masters: 3
  agents: 2
  master:
    log:
      heartbeat_interval: 500ms
      lease_timeout: 1200ms
      election_timeout_min: 1300ms
      election_timeout_max: 1900ms
      campaign_retry: 1s
    leading: { agent_ping_timeout: 5s, max_agent_ping_timeouts: 4, agent_reregister_timeout: 20s }
workload:
  - replicated:
      logic: jobs
      instances: 5
      settings: { jepsen: true, every: 3s, jobs: 6, quiet: 0s }
faults:
  - at: 16s
    for: 32s
    partition:
      halves_of_hosts:
        - [master-1, jobs-1]
        - [master-2, jobs-2]
        - [master-3, jobs-3]
        - [agent-1, jobs-4]
        - [agent-2, jobs-5]
liveness: { after: 66s }
