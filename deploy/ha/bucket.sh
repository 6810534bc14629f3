#!/bin/sh
# Runs SeaweedFS as an S3 server with the bucket "models".
# It reads BUCKET_DIR, BUCKET_LISTEN (HOST:PORT), AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
set -eu
# Without a key, SeaweedFS would accept every request.
: "${BUCKET_DIR:?}" "${BUCKET_LISTEN:?}" "${AWS_ACCESS_KEY_ID:?}" "${AWS_SECRET_ACCESS_KEY:?}"

if [ -d "$BUCKET_DIR/.minio.sys" ] || [ -d "$BUCKET_DIR/buckets/.minio.sys" ]; then
  echo "$BUCKET_DIR holds the data of MinIO, which SeaweedFS cannot read. Nothing was changed." >&2
  echo "To keep MinIO, set ha.bucket.image (Helm) or BUCKET_IMAGE (Compose) to its image, such as minio/minio:RELEASE.2025-01-20T14-49-07Z." >&2
  exit 1
fi

# A bucket can only be created on a running server. With -fsync, an object's contents are on disk before the write is acknowledged.
admin() { echo "$1" | weed shell -master=127.0.0.1:9333 -filer=127.0.0.1:8888; }
(
  until admin 'fs.configure -locationPrefix=/buckets/ -fsync -apply' | grep -q fsync; do sleep 1; done
  until admin s3.bucket.list | grep -qw models; do admin 's3.bucket.create -name models' || sleep 1; done
) &

# The master, the volume server and the filer have no passwords, so they listen on loopback.
# Port 19000 has none either, and cannot have an address of its own. The systemd unit and the chart close it.
# Data files grow on demand: -volume.max is high so that only the disk limits them.
exec weed -logtostderr server -dir="$BUCKET_DIR" -ip=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=1024 \
  -volume.max=10000 -volume.preStopSeconds=0 \
  -s3 -s3.ip.bind="${BUCKET_LISTEN%:*}" -s3.port="${BUCKET_LISTEN##*:}" -s3.port.grpc=19000 -s3.port.iceberg=0 -s3.iam=false
