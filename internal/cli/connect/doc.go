// Package connect connects commands to a cluster: to a node's RPC port, the stream, the object store and Kafka.
//
// A [Target] holds the connection flags, and finds missing addresses in a local node's data directory. [Target.Connect] returns a
// [Cluster]. [CallWithRetry] and [CallJobService] retry while the cluster elects a leader, and add a remedy to connection errors.
package connect
