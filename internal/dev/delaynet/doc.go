// Package delaynet adds a delay to TCP connections on the loopback device, for measurements.
//
// [Network.Listen] opens a [Proxy] in front of an address. Every byte that passes a proxy is delivered half a round-trip time
// after it arrived. Bytes in flight do not hold up later ones, so the bandwidth is that of the machine. Package faultnet, whose
// slow links deliver one buffer at a time, is for faults.
//
// [Network.HoldTraffic] and [Network.Release] replace the clock by steps. Counting steps gives the number of round trips that a protocol
// waits for, whatever the machine's load.
//
// Invariant: the bytes of a connection arrive unchanged, in order, and never early. The TCP handshake is not delayed.
package delaynet
