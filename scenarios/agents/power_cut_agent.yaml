# What breaks: MESOS-8481 and the reference's hazard R3. Agents lose power at arbitrary moments,
# with writes in progress, and boot again.
# What must hold: no update that was acknowledged to its executor is lost. Tasks that were running
# are reported as having died with the host, and every job eventually completes.
cluster: { masters: 3, agents: 6 }
workload:
  - apps:
      definitions:
        - { id: /web, cmd: ./web, instances: 12 }
  - batch: { name: etl, jobs: 60, every: 300ms, lasts: [200ms, 4s], settings: { retries_max: 50 } }
faults:
  - { at: 5s, every: 700ms, times: 40, power_cut: random agent, for: 400ms }
liveness: { after: 40s, within: 120s }
expect:
  at_least: { faults: 40, jobs_over: 60 }
  probes: [agent.rebooted]
