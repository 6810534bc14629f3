# The recommended shape: each training pod is both a worker and a parameter server.
nodes:
  ps: null
  worker:
    roles: [ps, worker]
    replicas: 4
    resources:
      requests: {cpu: "1", memory: 2Gi}
