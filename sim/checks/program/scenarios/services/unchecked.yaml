# No app has a health check, and some builds die 0.3 s after their start. The working tasks must
# stay until their replacements have run for a while. Users make fewer changes, so that rolling
# updates can finish.
cluster:
  masters: 1
  agents:
    - { count: 2, attributes: "rack:a" }
    - { count: 2, attributes: "rack:b" }
workload:
  - replicated: { logic: services, instances: 1, settings: { calm: true, unchecked: 100, every: 2s } }
liveness: { after: 60s, within: 2min }
