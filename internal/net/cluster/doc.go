// Package cluster tracks membership: the live processes, their roles and their addresses. It uses gossip (memberlist,
// which only this package imports), so it is quick but approximate: two nodes may disagree for seconds, and each side
// of a network partition considers the other gone. Therefore it never decides ownership; internal/net/lease does. It finds
// peers, and detects a likely failure sooner than a lease expires.
//
// [New] opens the sockets. [Cluster.Run] joins the cluster and announces its departure when its context ends.
// [Cluster.Members] is the current view, and [Cluster.Watch] signals changes.
//
// A long partition heals automatically: every node keeps dialling the seeds and the members it lost, although
// memberlist forgets them after half a minute.
//
// A member's metadata is a JSON object of at most 512 bytes with one-letter keys (see member.go). Unknown keys are
// ignored, so that versions can differ during an upgrade.
package cluster
