// Package broker runs the embedded NATS server that holds a node's streams, key-value buckets and events if no external
// server is configured. It also connects to external servers.
//
// Start opens a store directory and returns a running Broker. Conn connects to it within the process, and URL returns
// its address for other processes. Close drains the connections, then stops the server, then closes its store, so that
// no data is lost.
//
// Every write is synced to disk before it is acknowledged. The server discards whatever it cannot read, so a [Guard]
// checks the store before the server opens it.
//
// The embedded broker is a single server. For a cluster, users run their own NATS servers, to which Dial connects.
package broker
