# One pod that runs all roles.
nodes:
  stream:
    roles: [stream, trainer, ps, worker, serving]
  trainer: null
  ps: null
  worker: null
  serving: null
