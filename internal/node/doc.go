// Package node combines the roles into one process. It opens listeners and stores, finds the other nodes, holds the
// session lease, and runs stream, worker, ps, trainer and serving side by side. It is the only package that imports all
// roles; they do not import each other.
//
// Run starts the parts in this order: data directory, stream (embedded, or found by gossip), lease stores, RPC server,
// session lease, roles. It stops them in the reverse order.
package node
