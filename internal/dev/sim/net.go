package sim

import (
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
)

// network determines which messages arrive. It loses and duplicates messages, and reorders them through random delays.
// Links can be cut in one direction.
type network struct {
	cuts map[networkLink]int // number of active faults that block each link
	// loss is added to the configured probability of losing a message, while a fault makes the network lossy.
	loss float64
}

// networkLink is one direction between two nodes, for one kind of message. An empty kind stands for all messages.
type networkLink struct{ from, to, kind string }

// setLinkBlocked blocks or unblocks messages of one kind from one node to another. Passing by = 1 adds a block, and by = −1
// removes one.
func (w *World) setLinkBlocked(from, to, kind string, by int) {
	l := networkLink{from, to, kind}
	if w.net.cuts[l] += by; w.net.cuts[l] <= 0 {
		delete(w.net.cuts, l)
	}
}

// decideMessageDelivery decides whether a message gets through.
func (w *World) decideMessageDelivery(from, to, kind string) bool {
	if w.net.cuts[networkLink{from, to, ""}] > 0 || w.net.cuts[networkLink{from, to, kind}] > 0 {
		return false
	}
	if w.closing {
		return true
	}
	return !w.randomBool(w.cfg.Loss + w.net.loss)
}

func (w *World) randomBool(p float64) bool { return p > 0 && w.rng.Float64() < p }

// send delivers a message to the given incarnation of a member. The message may be lost.
func (w *World) send(from *node, to, kind string, f func(n *node)) {
	dst, incarnation := w.lookupMember(to)
	if dst == nil || !w.decideMessageDelivery(from.name, dst.name, kind) {
		return
	}
	w.runOnNode(dst, incarnation, w.messageDelay(), func() { f(dst) })
}

// sendRequest sends a request from one node to another and delivers the reply. The request may be lost or duplicated, and the
// reply may be lost. After a loss the caller times out with ErrUnavailable, and cannot tell whether the request was
// carried out. serve may reply later, or never.
func (w *World) sendRequest(from *node, to, kind string, serve func(n *node, answer func(any, error)), done func(any, error)) {
	incarnation := from.incarnation
	answered := false
	finish := func(v any, err error) {
		w.runOnNode(from, incarnation, 0, func() {
			if !answered {
				answered = true
				done(v, err)
			}
		})
	}
	w.scheduleAfter(w.replyTimeout(kind), func() { finish(nil, fmt.Errorf("no answer: %w", tidemill.ErrUnavailable)) })
	dst, dstIncarnation := w.lookupMember(to)
	if dst == nil {
		return
	}
	copies := 1
	// A snapshot request uses its own stream, so it is never duplicated.
	if len(dst.role) == 1 && kind != "snapshot" && !w.closing && w.randomBool(w.cfg.Duplicate) {
		copies = 2
	}
	for range copies {
		if !w.decideMessageDelivery(from.name, dst.name, kind) {
			continue
		}
		w.runOnNode(dst, dstIncarnation, w.messageDelay(), func() {
			serve(dst, func(v any, err error) {
				if !w.decideMessageDelivery(dst.name, from.name, kind) {
					return
				}
				w.scheduleAfter(w.messageDelay(), func() { finish(v, err) })
			})
		})
	}
}

// replyTimeout returns how long a caller waits for a reply. Snapshot and store requests get more time.
func (w *World) replyTimeout(kind string) int64 {
	if strings.HasPrefix(kind, "snapshot") || kind == "store" {
		return 10 * rpcLimit
	}
	return rpcLimit
}
