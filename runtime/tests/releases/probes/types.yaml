# Machines that `tepui plan grow` may buy.
types:
- {name: large, cpus: 96, mem: 786432, gpus: 8, model: V100, price: 24}
