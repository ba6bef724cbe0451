# 100,000 jobs, of which 5,000 are due in the same second. All of these must start within 5 s, under
# a leader that has read the jobs from the store. Too large for a test: run it by hand.
cluster: { masters: 3, agents: 200 }
workload:
  - replicated: { logic: job_burst, settings: { jobs: 100000, due: 5000, at: 20s } }
faults:
  - { at: 15s, crash: leader of job_burst, for: 1s }
liveness: { after: 30s }
