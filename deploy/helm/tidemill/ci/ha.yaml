# Three NATS servers and a bucket instead of the pod with role stream.
ha: {enabled: true}
