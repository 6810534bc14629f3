# The static program on an image with CA certificates, time zones and glibc, but no shell. Only NVIDIA's driver needs glibc.
#
#   docker build -f deploy/Dockerfile -t tidemill .
#   docker run -p 8500:8500 -p 8501:8501 -v tidemill:/data tidemill start --listen 0.0.0.0 --insecure
#   docker run --gpus all …
FROM golang:1.26 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
ARG VERSION=devel
# The Makefile says why only amd64 is optimized with a profile.
RUN pgo=off; [ "$(go env GOARCH)" != amd64 ] || pgo=cmd/tidemill/amd64.pgo; \
    CGO_ENABLED=0 go build -trimpath -pgo="$pgo" -tags cloud,disable_grpc_modules -ldflags "-s -w -X main.release=${VERSION}" -o /out/tidemill ./cmd/tidemill \
 && mkdir /out/data

FROM gcr.io/distroless/base-debian12:nonroot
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
