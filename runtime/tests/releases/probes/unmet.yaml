# A scenario whose expectation is not met.
cluster: { masters: 1, agents: 1 }
expect: { at_least: { elections: 99 } }
