# A scheduler and a reference model get the same random requests, offers, updates, pauses and
# failovers, with all features and settings, and must show the same after each. Random schedules are
# compared with lists of their scheduled times. The master is scripted, so the cluster here stays idle.
cluster: { masters: 1, agents: 1 }
workload:
  - replicated:
      logic: jobs
      instances: 1
      settings: { jobs: 0, quiet: 0s, sequences: 10, calendars: 10 }
liveness: { after: 2s }
