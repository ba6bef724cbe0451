# As burst.yaml, with 1,500 jobs of which 150 are due at once. They have more patterns in their
# constraints than one step compiles.
cluster: { masters: 3, agents: 5 }
workload:
  - replicated: { logic: job_burst, settings: { jobs: 1500, due: 150, at: 6s, patterns: 80 } }
faults:
  - { at: 4s, crash: leader of job_burst, for: 1s }
liveness: { after: 15s }
