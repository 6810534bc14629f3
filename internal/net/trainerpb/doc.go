// Package trainerpb holds the protobuf messages of the trainer's service. Only the gRPC clients and servers use them.
package trainerpb

// # Links
//
// Link is one stream for each worker and job. The worker's first message is hello with its member name, and the trainer's response headers
// confirm the link. After that the worker sends a report whenever it has an update, and the trainer sends grant messages. Both carry job,
// generation, partition, epoch and the map of the shards (routes); a message in which these do not match is ignored.
//
// Within a link, messages arrive in order, but a broken link may lose the last ones in either direction. On the next link the worker
// therefore reports with joined set, and the trainer replies with all grants that are not yet acknowledged.
//
// A hello has takes_rows, and parcel messages may precede a lane's grant. They hold the lane's rows of the run, and with earlier the rows
// that precede the lane's in each round. The offsets of each kind count from 0. Every offset in [first, next) has a row or is in gaps, and
// skipped describes the gaps that hold a record. schema is sent when it differs from that of the link's last parcel of the same kind. A
// lane uses the parcels of a kind only if they cover all its offsets.

//go:generate protoc --go_out=. --go_opt=paths=source_relative --go-grpc_out=. --go-grpc_opt=paths=source_relative trainer.proto
