# An external NATS cluster, jobs that read Kafka, and autoscaling of workers and serving replicas.
nats: {url: "nats://nats-0.nats:4222,nats://nats-1.nats:4222", credsSecret: nats-tidemill}
kafka: {secret: kafka-client, registry: "http://registry:8081"}
gossip: {secret: my-gossip-key}
nodes:
  worker: {autoscaling: {enabled: true}, nodeSelector: {pool: batch}, tolerations: [{key: batch, operator: Exists}]}
  serving: {autoscaling: {enabled: true}}
env: [{name: GOMEMLIMIT, value: 900MiB}]
networkPolicy: {producers: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}}]}
service: {type: LoadBalancer}
serviceAccount: {annotations: {eks.amazonaws.com/role-arn: "arn:aws:iam::1:role/tidemill"}}
