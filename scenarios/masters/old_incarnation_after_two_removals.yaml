# What breaks: master-4 loses the end of its journal, and joins as a new incarnation. master-5 misses
# the record of that. Two of the three masters that have the record are removed. The third, master-1,
# stores a value on itself and the new incarnation, and is cut off. Then master-4 returns with an
# older copy of its disk and no mark, so it and master-5 are a majority without that value.
# What must hold: the changes of the membership list the new incarnation, so the votes of the old one
# do not count. There is no leader until master-1 returns, and no other value is chosen instead.
cluster: { kind: log, masters: 5 }
faults:
  - { at: 0s, drop: { from: [master-2, master-3, master-4, master-5], kind: pre-vote, name: others } }
  - { at: 1500ms, disk: { of: master-4, save: true } }
  - { at: 2s, drop: { to: master-5, kind: fence }, for: 18s }
  - { at: 2s, disk: { of: master-4, cut: true }, for: 400ms }
  - { at: 9s, partition: { isolate: [master-5], against: masters }, for: 1s }
  # The value stays unacknowledged. Otherwise `log.votes-when-caught-up` fails: the old incarnation
  # regards itself as a voter until a candidate rejects its promise.
  - { at: 9400ms, drop: { from: master-4, to: master-1, kind: accepted }, for: 1s }
  - { at: 10s, partition: { isolate: [master-1], against: masters }, for: 10s }
  - { at: 10s, disk: { of: master-4, restore: true, unmarked: true }, for: 400ms }
  - { at: 10100ms, release: others }
operations:
  - { at: 1s, append: { to: master-1, value: before } }
  - { at: 1800ms, append: { to: master-1, value: after-the-copy } }
  # `restore` does nothing unless the journal is longer than the copy.
  - { at: 3s, every: 50ms, times: 10, append: { to: master-1, value: more } }
  - { at: 5s, masters: { remove: master-2 } }
  - { at: 7s, masters: { remove: master-3 } }
  - { at: 9500ms, append: { to: master-1, value: only-on-two } }
  - { at: 17s, append: { to: [master-4, master-5], value: lost-if-taken } }
liveness: { after: 20s, within: 20s }
expect:
  at_least: { appends: 12 }
  at_most: { appends: 12 }
  probes: [log.fenced, log.masters-changed]
