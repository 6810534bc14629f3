# One static program on an image that has authorities, time zones and glibc, and no shell. The program needs no glibc; NVIDIA's driver does.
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
RUN CGO_ENABLED=0 go build -trimpath -tags cloud,disable_grpc_modules -ldflags "-s -w -X main.release=${VERSION}" -o /out/tidemill ./cmd/tidemill \
 && mkdir /out/data

FROM gcr.io/distroless/base-debian12:nonroot
COPY --from=build /out/tidemill /usr/local/bin/tidemill
# A volume that is made for this folder belongs to the image's user as the folder does.
COPY --from=build --chown=65532:65532 /out/data /data
ENV TIDEMILL_DATA_DIR=/data NVIDIA_DRIVER_CAPABILITIES=compute,utility
# GKE mounts NVIDIA's driver in /usr/local/nvidia. The container toolkit mounts it where the host has it: in /usr/lib64 for the Red Hat
# family, and for Debian's in a folder that the loader always searches.
ENV LD_LIBRARY_PATH=/usr/local/nvidia/lib64:/usr/local/nvidia/lib:/usr/lib64
VOLUME /data
# gRPC, HTTP, gossip, RPC, stream
EXPOSE 8500 8501 7946/tcp 7946/udp 7947 4222
ENTRYPOINT ["tidemill"]
CMD ["start"]
