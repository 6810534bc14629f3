image:
  repository: tidemill
  tag: ""                 # empty: the chart's appVersion
  digest: ""              # sha256:…; pins the image, with or without a tag
  pullPolicy: IfNotPresent
  pullSecrets: []

# More environment variables for all nodes, as in a pod: [{name: GOMEMLIMIT, value: 2GiB}]. An entry of "nodes" may have its own "env".
env: []

# A StatefulSet for each entry. "roles" are those of `tidemill start --role`; an entry with 0 replicas is left out.
# "storage" is a volume for each pod; without it the data directory lasts as long as the pod. What has to last is with
# role stream: rows, records and versions.
nodes:
  stream:
    roles: [stream]
    replicas: 1           # one process carries the embedded stream; for more, see "ha"
    storage: {size: 50Gi, class: ""}
    args: [--max-store, 32GiB]
    resources:
      requests: {cpu: 500m, memory: 512Mi}
  trainer:
    roles: [trainer]
    replicas: 2           # one leads, the other stands by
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
    resources:
      requests: {cpu: "1", memory: 1Gi}
    autoscaling:
      enabled: false
      min: 2
      max: 10
      # Rows that wait, for each worker. Needs an adapter that gives Prometheus' metrics to Kubernetes.
      metric: tidemill_trainer_lag_rows
      target: "100000"
  serving:
    roles: [serving]
    replicas: 2
    args: [--serve-grace, 10s]
    resources:
      requests: {cpu: "1", memory: 1Gi}
    autoscaling:
      enabled: false
      min: 2
      max: 10
      cpu: 60             # percent of what is requested

# Each entry of "nodes" may also have: env, tlsSecret, nodeSelector, tolerations, affinity, annotations, runtimeClassName. Workers with a GPU:
#   resources: {limits: {nvidia.com/gpu: 1}}
#   runtimeClassName: nvidia   # where the cluster's default runtime is another one

tls:
  # A secret with tls.crt, tls.key and ca.crt, for all nodes; an entry's own tlsSecret goes before it. Without one, nodes
  # speak plain text and a network policy keeps other pods away from the ports between them.
  secret: ""
  openPredictions: false  # predictions without a client certificate

gossip:
  secret: ""              # a secret of yours with the key "key"; empty: one is made

# High availability: three NATS servers and a bucket replace the role stream. Choose this at installation: it moves no data.
ha:
  enabled: false
  secret: ""              # a secret of yours with the passwords "nats" (letters and digits, a letter first) and "bucket"; empty: one is made
  spreadBy: kubernetes.io/hostname  # NATS servers need three machines that differ in this label; empty: they may share one
  nats:
    image: nats:2.15.2
    storage: {size: 50Gi, class: ""}
    maxStore: 32GB        # of rows; every server stores every row
    resources:
      requests: {cpu: 500m, memory: 1Gi}
  bucket:                 # one pod; left out if store.url names a bucket
    image: ""             # empty: chrislusf/seaweedfs:4.18, or the MinIO that is already installed
    storage: {size: 50Gi, class: ""}
    resources:
      requests: {cpu: 250m, memory: 512Mi}

# Your own NATS cluster with JetStream instead of the embedded stream.
nats:
  url: ""                 # nats://HOST:4222, several with commas between them
  credsSecret: ""         # a secret with the credentials file "user.creds"

# Where models are kept, instead of the volume of role stream.
store:
  url: ""
  secret: ""              # its keys become environment variables, as the store's own tools read them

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
  annotations: {}         # for clouds that tie a bucket's rights to it

# Set these two for one command only; README.md explains them.
freshInstall: false       # let helm template render a new installation, with random secrets
abandonData: false        # allow an upgrade that leaves the installed rows or models behind
