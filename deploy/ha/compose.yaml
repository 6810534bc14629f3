# Three NATS servers, a bucket and three Tidemill nodes. README.md explains how to start them.
name: tidemill

x-nats: &nats
  image: nats:2.15.2
  command: [--config, /etc/nats/nats.conf]
  restart: unless-stopped
  configs: [{source: nats, target: /etc/nats/nats.conf}]

x-nats-environment: &nats-environment
  NATS_CLIENTS: 0.0.0.0:4222
  NATS_CLUSTER: 0.0.0.0:6222
  NATS_MONITOR: 127.0.0.1:8222
  NATS_STORE: /data
  NATS_MAX_STORE: 32GB
  NATS_PASSWORD: ${NATS_PASSWORD:?set it in .env as README.md says}
  NATS_ROUTES: "[nats://route:${NATS_PASSWORD}@nats-1:6222,nats://route:${NATS_PASSWORD}@nats-2:6222,nats://route:${NATS_PASSWORD}@nats-3:6222]"

x-node: &node
  image: ${TIDEMILL_IMAGE:-tidemill}
  command:
    - start
    - --role=trainer,ps,worker,serving
    - --listen=0.0.0.0
    - --insecure
    - --join=node-1:7946,node-2:7946,node-3:7946
    - --stream=nats://nats-1:4222,nats://nats-2:4222,nats://nats-3:4222
    - --stream-replicas=3
    - --max-store=32GiB # the same size as NATS_MAX_STORE
    - --stream-user=tidemill
    - --stream-password-file=/run/secrets/nats-password
    - --store=${TIDEMILL_STORE:-s3://models?endpoint=http://bucket:9000}
  environment:
    AWS_ACCESS_KEY_ID: ${BUCKET_USER:-tidemill}
    AWS_SECRET_ACCESS_KEY: ${BUCKET_PASSWORD:?set it in .env as README.md says}
  secrets: [nats-password]
  depends_on: [nats-1, nats-2, nats-3, bucket]
  restart: unless-stopped
  # This must exceed the sum of --drain-timeout and --serve-grace.
  stop_grace_period: 60s

services:
  nats-1:
    <<: *nats
    environment: {<<: *nats-environment, NATS_NAME: nats-1}
    volumes: ["nats-1:/data"]
  nats-2:
    <<: *nats
    environment: {<<: *nats-environment, NATS_NAME: nats-2}
    volumes: ["nats-2:/data"]
  nats-3:
    <<: *nats
    environment: {<<: *nats-environment, NATS_NAME: nats-3}
    volumes: ["nats-3:/data"]
  bucket:
    image: ${BUCKET_IMAGE:-chrislusf/seaweedfs:4.18}
    # A volume that MinIO wrote needs a MinIO image as BUCKET_IMAGE.
    entrypoint:
      - sh
      - -c
      - |
        command -v minio >/dev/null || exec sh /etc/bucket.sh
        mkdir -p /data/models && exec minio server /data --address :9000
    configs: [{source: bucket, target: /etc/bucket.sh}]
    environment:
      BUCKET_DIR: /data
      BUCKET_LISTEN: 0.0.0.0:9000
      AWS_ACCESS_KEY_ID: ${BUCKET_USER:-tidemill}
      AWS_SECRET_ACCESS_KEY: ${BUCKET_PASSWORD}
      MINIO_ROOT_USER: ${BUCKET_USER:-tidemill}
      MINIO_ROOT_PASSWORD: ${BUCKET_PASSWORD}
      MINIO_BROWSER: "off"
      MINIO_UPDATE: "off"
    volumes: ["bucket:/data"]
    restart: unless-stopped
  node-1:
    <<: *node
    ports: ["127.0.0.1:8501:8501"]
    volumes: ["node-1:/data"]
  node-2:
    <<: *node
    ports: ["127.0.0.1:8502:8501"]
    volumes: ["node-2:/data"]
  node-3:
    <<: *node
    ports: ["127.0.0.1:8503:8501"]
    volumes: ["node-3:/data"]

configs:
  nats: {file: nats.conf}
  bucket: {file: bucket.sh}

secrets:
  nats-password: {environment: NATS_PASSWORD}

volumes: {nats-1: {}, nats-2: {}, nats-3: {}, bucket: {}, node-1: {}, node-2: {}, node-3: {}}
