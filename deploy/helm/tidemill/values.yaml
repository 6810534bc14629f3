image:
  repository: tidemill
  tag: ""                 # the default is the chart's appVersion
  digest: ""              # sha256:…; pins the image, with or without a tag
  pullPolicy: IfNotPresent
  pullSecrets: []

# Where Keras jobs train: "cpu", "cuda", or "" if the cluster runs none. Both values select the images whose tags end in -keras.
# With "cuda", each worker gets the image -keras-cuda and one GPU.
keras: ""

# More environment variables for all nodes, as in a pod: [{name: GOMEMLIMIT, value: 2GiB}]. An entry of "nodes" may have its own "env".
env: []

# One StatefulSet per entry. "roles" are the values of `tidemill start --role`. An entry with 0 replicas is left out.
# "storage" gives each pod a volume; without it, the data directory is lost with the pod. The role stream holds all durable
# data: rows, job records and versions.
# "scratch" gives each pod without "storage" a local volume for the tables of large versions: four times the size of its
# models. Without a class, it is a share of the machine's own disk.
# Pods with both roles, ps and worker, train faster than the separate ones below: see ci/both-roles.yaml.
nodes:
  stream:
    roles: [stream]
    replicas: 1           # the embedded stream runs in one process; for more, see "ha"
    storage: {size: 50Gi, class: ""}
    args: [--max-store, 32GiB]
    resources:
      requests: {cpu: 500m, memory: 512Mi}
  trainer:
    roles: [trainer]
    replicas: 2           # one leader and one standby
    scratch: {size: 4Gi, class: ""}
    resources:
      requests: {cpu: 500m, memory: 512Mi}
  ps:
    roles: [ps]
    replicas: 2
    resources:
      requests: {cpu: "1", memory: 2Gi}
  worker:
    roles: [worker]
    replicas: 2
    scratch: {size: 4Gi, class: ""}  # for pipes that score rows
    resources:
      requests: {cpu: "1", memory: 1Gi}
    autoscaling:
      enabled: false
      min: 2
      max: 10
      # Scale on the number of rows per worker that wait for more workers. This needs an adapter that exposes Prometheus metrics to Kubernetes.
      metric: tidemill_trainer_worker_lag_rows
      target: "100000"
  serving:
    roles: [serving]
    replicas: 2
    scratch: {size: 4Gi, class: ""}
    args: [--serve-grace, 10s]
    resources:
      requests: {cpu: "1", memory: 1Gi}
    autoscaling:
      enabled: false
      min: 2
      max: 10
      cpu: 60             # target CPU use, in percent of the request

# Each entry of "nodes" may also have: env, tlsSecret, nodeSelector, tolerations, affinity, annotations, runtimeClassName. Workers with a GPU:
#   resources: {limits: {nvidia.com/gpu: 1}}
#   runtimeClassName: nvidia   # needed if the cluster has a different default runtime

tls:
  # A secret with tls.crt, tls.key and ca.crt, for all nodes; an entry's own tlsSecret overrides it. Without a secret, nodes
  # communicate unencrypted, and a network policy blocks other pods from the ports between nodes.
  secret: ""
  openPredictions: false  # allow predictions without a client certificate

# Access rules for predictions, events over HTTP, metrics and the web page. "rules" is the text of an access file, which holds only
# the hashes of tokens: --set-file access.rules=access.jsonl. The value false removes the rules of an installed release.
access: {}

gossip:
  secret: ""              # your own secret with the key "key"; generated if empty

# High availability: three NATS servers and a bucket replace the role stream. Choose this at installation: it moves no data.
ha:
  enabled: false
  secret: ""              # your own secret with the passwords "nats" (letters and digits, a letter first) and "bucket"; generated if empty
  spreadBy: kubernetes.io/hostname  # NATS servers need three machines that differ in this label; if empty, they may share one
  nats:
    image: nats:2.15.2
    storage: {size: 50Gi, class: ""}
    maxStore: 32GB        # storage limit for rows; every server stores every row
    resources:
      requests: {cpu: 500m, memory: 1Gi}
  bucket:                 # an S3 server in one pod; left out if store.url names a bucket
    image: ""             # the default is chrislusf/seaweedfs:4.18, or the MinIO that is already installed
    storage: {size: 50Gi, class: ""}
    resources:
      requests: {cpu: 250m, memory: 512Mi}

# Your own NATS cluster with JetStream instead of the embedded stream.
nats:
  url: ""                 # nats://HOST:4222; separate several URLs with commas
  credsSecret: ""         # a secret with the credentials file "user.creds"

# An object store for models, instead of the volume of the role stream.
store:
  url: ""
  secret: ""              # a secret whose keys become environment variables, named as for the cloud's own tools

# Files for jobs that read Kafka, such as certificates and passwords, at /etc/kafka on every node.
kafka:
  secret: ""
  registry: ""            # URL of the schema registry for jobs that name none

service:
  type: ClusterIP
  annotations: {}

networkPolicy:
  enabled: true
  # Other pods that may produce rows and give commands, written as the "from" of a NetworkPolicy:
  #   [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}]
  producers: []

serviceAccount:
  annotations: {}         # for clouds that grant bucket access through the service account

# Set these two for one command only; README.md explains them.
freshInstall: false       # let helm template render a new installation, with random secrets
abandonData: false        # allow an upgrade that leaves the installed rows or models behind
