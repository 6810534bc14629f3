package sim

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	trainercore "github.com/tidemill/tidemill/trainer/core"
)

// Op is a fault or a user's action in the simulation. It starts at At and lasts for For, both in virtual microseconds.
// If For is 0, it lasts until another operation ends it.
//
//	crash NODE [for D]          the node crashes, and restarts after D
//	start NODE                  the node starts
//	pause NODE for D            the node freezes, and resumes without noticing
//	slow NODE for D             everything on the node takes ten times as long
//	cut FROM TO [KIND] [for D]  messages of KIND (default all) in that direction are lost
//	mend FROM TO [KIND]         such a cut ends
//	storm [for D]               one message in five is lost
//	disk FAULT [for D]          FAULT is full, failing, lying, partial or slow
//	jump NODE D                 the node's clock jumps by D, which may be negative
//	join NODE                   a new node joins, or a departed node returns
//	drain NODE [for D]          the node hands over its work, leaves, and returns after D
//	leave NODE                  the node releases its lease and stops
//	evict NODE                  the node's leases are deleted while it keeps running
//	upgrade NODE [for D]        the node leaves, and returns after D
//	produce PARTITION ROWS      rows are appended
//	stray NODE PARTITION        a server gets a push that overlaps its last applied batch
//	heat SEED                   some shards get far more load than others; 0 ends this
//	grow ROWS                   a new log of ROWS rows joins the job as a partition
//	widen ROWS                  an unbounded job's topic gains a partition of ROWS rows
//	promote [for D]             a version is promoted manually, and the gate decides again after D
//	predict NODE                a replica gets a prediction request
//	savepoint, hold, resume     the job takes a snapshot, pauses, or resumes
//	keep, unkeep                a savepoint is created, or the oldest is deleted
type Op struct {
	At, For int64
	Verb    string
	Args    []string
}

func (o Op) String() string {
	s := fmt.Sprintf("%6d %s", o.At/ms, o.Verb)
	for _, a := range o.Args {
		s += " " + a
	}
	if o.For > 0 {
		s += fmt.Sprintf(" for %d", o.For/ms)
	}
	return s
}

// ParseOp parses the format of Op.String without the time: VERB ARGS… [for MILLISECONDS].
func ParseOp(line string) (Op, error) {
	words := strings.Fields(line)
	if len(words) == 0 {
		return Op{}, tidemill.Invalid("an empty operation", "")
	}
	o := Op{Verb: words[0], Args: words[1:]}
	if n := len(o.Args); n >= 2 && o.Args[n-2] == "for" {
		d, err := strconv.ParseInt(o.Args[n-1], 10, 64)
		if err != nil {
			return Op{}, tidemill.Invalid("the duration in %q is not a number of milliseconds", "", line)
		}
		o.For, o.Args = d*ms, o.Args[:n-2]
	}
	want, ok := map[string]int{
		"crash": 1, "start": 1, "pause": 1, "slow": 1, "cut": 2, "mend": 2, "storm": 0, "disk": 1, "jump": 2, "join": 1, "drain": 1, "leave": 1, "evict": 1,
		"upgrade": 1, "produce": 2, "grow": 1, "widen": 1, "heat": 1, "stray": 2, "promote": 0, "predict": 1, "savepoint": 0, "keep": 0, "unkeep": 0, "hold": 0, "resume": 0,
	}[o.Verb]
	if !ok || len(o.Args) < want {
		return Op{}, tidemill.Invalid("%q is not a valid operation", "see Op for the list of operations", line)
	}
	return o, nil
}

// arg returns argument i, or "" if there is none.
func (o Op) arg(i int) string {
	if i < len(o.Args) {
		return o.Args[i]
	}
	return ""
}

func (o Op) intArg(i int) int64 {
	n, _ := strconv.ParseInt(o.arg(i), 10, 64)
	return n
}

// applyOp carries out an operation.
func (w *World) applyOp(o Op) {
	w.tracef("— %s", strings.TrimSpace(strings.TrimLeft(o.String(), " 0123456789")))
	n := w.nodes[o.arg(0)]
	// later schedules the end of o. It is skipped if all faults have been healed by then.
	later := func(f func()) {
		if o.For > 0 {
			w.scheduleAfter(o.For, func() {
				if !w.closing {
					f()
				}
			})
		}
	}
	switch o.Verb {
	case "produce":
		w.clients.produce(w, int(o.intArg(0)), int(o.intArg(1)))
		return
	case "heat":
		w.heat = uint64(o.intArg(0))
		return
	case "grow":
		w.addLateTopicPartition(int(o.intArg(0)))
		return
	case "widen":
		w.addTopicPartition(int(o.intArg(0)))
		return
	case "promote":
		w.clients.promote(w, false)
		later(func() { w.clients.promote(w, true) })
		return
	case "savepoint":
		w.clients.sendToLeader(w, trainercore.Event{Kind: trainercore.Due})
		return
	case "keep":
		w.clients.createSavepoint(w)
		return
	case "unkeep":
		w.clients.deleteSavepoint(w)
		return
	case "hold":
		w.clients.sendToLeader(w, trainercore.Event{Kind: trainercore.Pause, Reason: "held"})
		later(func() { w.clients.sendToLeader(w, trainercore.Event{Kind: trainercore.Resume}) })
		return
	case "resume":
		w.clients.sendToLeader(w, trainercore.Event{Kind: trainercore.Resume})
		return
	case "storm":
		w.net.loss += 0.2
		later(func() { w.net.loss = max(0, w.net.loss-0.2) })
		return
	case "cut":
		w.setLinkBlocked(o.arg(0), o.arg(1), o.arg(2), 1)
		later(func() { w.setLinkBlocked(o.arg(0), o.arg(1), o.arg(2), -1) })
		return
	case "mend":
		w.setLinkBlocked(o.arg(0), o.arg(1), o.arg(2), -1)
		return
	case "disk":
		w.injectDiskFault(o, later)
		return
	case "join":
		if n == nil {
			n = w.addNode(o.arg(0)[:1], o.arg(0))
		}
		w.startNode(n)
		return
	}
	if n == nil || n.gone && o.Verb != "start" {
		return // the node has not joined yet, or has left
	}
	switch o.Verb {
	case "crash":
		w.crash(n)
		later(func() { w.startNode(n) })
	case "start":
		w.startNode(n)
	case "stray":
		w.sendOverlappingPush(n, int(o.intArg(1)), strayTries)
	case "pause":
		n.pausedUntil = max(n.pausedUntil, w.now+o.For)
		w.scheduleAfter(o.For, func() { w.resumeNode(n) })
	case "slow":
		n.slow = 10
		later(func() { n.slow = 0 })
	case "jump":
		n.offset += o.intArg(1) * ms
	case "predict":
		w.clients.predict(w, n.name)
	case "evict":
		if n.session != nil {
			w.kv.evictSession(n.session)
		}
		if n.trainer != nil && n.trainer.election != nil {
			w.kv.evictSession(n.trainer.election)
		}
	case "drain":
		w.drainNode(n, drainPolls, func() { w.scheduleAfter(max(o.For, ms), func() { w.startNode(n) }) })
	case "leave", "upgrade":
		if !n.up {
			return
		}
		w.releaseLeasesAndStopNode(n)
		n.gone = o.Verb == "leave"
		later(func() { w.startNode(n) })
	}
}

func (w *World) injectDiskFault(o Op, later func(func())) {
	d := w.disk
	var count *int
	switch o.arg(0) {
	case "full":
		count = &d.full
	case "failing":
		count = &d.failing
	case "lying":
		count = &d.lying
	case "partial":
		count = &d.partial
	default:
		d.slow = 20
		later(func() { d.slow = 1 })
		return
	}
	*count++
	later(func() { *count = max(0, *count-1) })
}
