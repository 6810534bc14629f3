// Package faultnet injects network faults between processes on one machine. Each process listens on the inside address
// of a [ForwardedPort], other processes dial its outside address, and a [Network] forwards the traffic.
//
// [Network.Cut] holds back all traffic between two groups of hosts, like a broken cable: connections are neither closed
// nor refused, and data in flight arrives after the cut ends. [Network.BlockOutgoing] and [Network.BlockIncoming] cut only one
// direction, and [Network.Block] cuts only one pair of hosts. [Network.DegradeLink] makes a host's link slow and lossy, and
// [Network.Reset] breaks its connections. [Network.Heal] ends all faults.
//
// Invariant: the bytes of a TCP connection arrive in order or not at all. UDP packets may be lost, but are never
// changed.
package faultnet
