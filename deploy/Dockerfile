# Three images. The default one has the static program, CA certificates, time zones and glibc, but no shell. Only NVIDIA's driver
# needs glibc. The target keras adds the engine tensorflow and the Python package, and keras-cuda adds NVIDIA's libraries to that.
#
#   docker build -f deploy/Dockerfile -t tidemill .
#   docker build -f deploy/Dockerfile -t tidemill:VERSION-keras --target keras .
#   docker run -p 8500:8500 -p 8501:8501 -v tidemill:/data tidemill start --listen 0.0.0.0 --insecure
#   docker run --gpus all …

# A program with TensorFlow is linked to glibc, so this stage and the stage keras must have the same release of Debian.
FROM golang:1.26-bookworm AS sources
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN mkdir -p /out/data

# The Makefile says why only amd64 is optimized with a profile.
FROM sources AS build
RUN pgo=off; [ "$(go env GOARCH)" != amd64 ] || pgo=cmd/tidemill/amd64.pgo; \
    CGO_ENABLED=0 go build -trimpath -pgo="$pgo" -tags cloud,disable_grpc_modules -ldflags "-s -w" -o /out/tidemill ./cmd/tidemill

FROM sources AS build-keras
RUN pgo=off; [ "$(go env GOARCH)" != amd64 ] || pgo=cmd/tidemill/amd64.pgo; \
    settings="$(go run ./internal/model/engines/tensorflow/setup -no-library)" && set -a && . "$settings" \
 && go build -trimpath -pgo="$pgo" -tags tensorflow,cloud,disable_grpc_modules -ldflags "-s -w" -o /out/tidemill ./cmd/tidemill

FROM python:3.12-slim-bookworm AS keras
# The version is part of the numeric profile, so it is fixed: an image that is built again trains the same bits.
ARG TENSORFLOW=2.22.1
RUN --mount=from=build-keras,target=/build \
    TIDEMILL_PROGRAM=/build/out/tidemill pip install --no-cache-dir '/build/src/python[keras,pandas]' "tensorflow==${TENSORFLOW}" \
 && install -d -o 65532 -g 65532 /data
ENV HOME=/tmp TIDEMILL_DATA_DIR=/data NVIDIA_DRIVER_CAPABILITIES=compute,utility
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64:/usr/local/nvidia/lib:/usr/lib64
USER 65532:65532
VOLUME /data
EXPOSE 8500 8501 7946/tcp 7946/udp 7947 4222
ENTRYPOINT ["tidemill"]
CMD ["start"]

FROM keras AS keras-cuda
USER 0
RUN pip install --no-cache-dir 'tensorflow[and-cuda]'
USER 65532:65532

FROM gcr.io/distroless/base-debian12:nonroot AS plain
COPY --from=build /out/tidemill /usr/local/bin/tidemill
# A volume mounted at /data inherits this folder's owner, which is the image's user.
COPY --from=build --chown=65532:65532 /out/data /data
ENV TIDEMILL_DATA_DIR=/data NVIDIA_DRIVER_CAPABILITIES=compute,utility
# GKE mounts NVIDIA's driver in /usr/local/nvidia. The container toolkit uses the host's path: /usr/lib64 on Red Hat systems,
# and on Debian systems a folder that the loader always searches.
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64:/usr/local/nvidia/lib:/usr/lib64
VOLUME /data
# Ports for gRPC, HTTP, gossip, RPC and the stream.
EXPOSE 8500 8501 7946/tcp 7946/udp 7947 4222
ENTRYPOINT ["tidemill"]
CMD ["start"]
