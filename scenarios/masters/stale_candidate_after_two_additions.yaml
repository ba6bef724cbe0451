# What breaks: master-2 campaigns, and is cut off while two masters are added. Then master-1
# acknowledges a value that only it and the two new masters store, and is cut off. master-2 continues
# its campaign under the first membership, in which it and master-3 are a majority.
# What must hold: master-2 finds the changes in the log, and asks the new masters for promises before
# it proposes anything after them. So the value survives.
cluster: { kind: log, masters: 3, spare_masters: 2, master: { campaign_timeout: 20s } }
faults:
  - { at: 0s, drop: { from: master-2, kind: pre-vote }, for: 2s, optional: true }
  - { at: 0s, drop: { from: master-3, kind: pre-vote }, for: 18s }
  - { at: 2s, partition: { isolate: [master-1], against: masters }, for: 1500ms }
  - { at: 2s, drop: { from: master-2, to: master-3, kind: prepare }, for: 8s }
  - { at: 3400ms, drop: { from: master-2 }, for: 6600ms }
  - { at: 3400ms, drop: { to: master-2 }, for: 6600ms }
  - { at: 9s, partition: { isolate: [master-3], against: masters }, for: 1s }
  - { at: 9900ms, partition: { isolate: [master-1], against: masters }, for: 10s }
operations:
  - { at: 1s, append: { to: master-1, value: before } }
  - { at: 5s, masters: { add: 1 } }
  - { at: 7s, masters: { add: 1 } }
  - { at: 9500ms, append: { to: master-1, value: only-on-the-new-masters } }
  - { at: 17s, append: { to: master-2, value: after } }
liveness: { after: 20s, within: 20s }
expect:
  at_least: { appends: 3, elections: 3 }
