package core

import "github.com/tidemill/tidemill/internal/store/wire"

// Base identifies the earlier snapshot on which an incremental capture is based.
type Base uint8

const (
	// NoBase means that no committed snapshot is known to compare the rows with, so all rows are written.
	NoBase Base = iota
	// LastBase means that the previous capture was committed. Only the rows that have changed since then are written.
	LastBase
	// SameBase means that the previous capture was not committed, but its base was. The rows of the previous capture
	// are written again, together with the rows that have changed since.
	SameBase
)

// baseSnapshots records the snapshots on which the next incremental snapshot can be based.
type baseSnapshots struct {
	committed int64 // number of the snapshot that the last capture was based on; 0 if none
	tried     int64 // snapshot number of the last capture; 0 if none since the state was loaded
	captures  int64 // number of captures so far
}

// beginCapture starts the capture of a snapshot, and returns its base and attempt number. The argument committed is the
// number of the last committed snapshot, according to the request. That snapshot is usable as a base if it is this
// server's last capture, or was the base of that capture. Otherwise the result is NoBase.
func (b *baseSnapshots) beginCapture(number, committed int64) (base Base, attempt int64) {
	switch committed {
	case 0:
	case b.tried:
		base = LastBase
	case b.committed:
		base = SameBase
	}
	b.committed, b.tried = committed, number
	b.captures++
	return base, b.captures
}

// matchesLedger reports whether this server and the server that sent the ledger l track their changed rows relative to the same
// snapshots.
func (b *baseSnapshots) matchesLedger(l *wire.Ledger) bool {
	return b.committed == l.Committed && b.tried == l.Tried
}

// resetTo records that the state equals the committed snapshot with the given number. 0 means that it equals no
// snapshot.
func (b *baseSnapshots) resetTo(at int64) { b.committed, b.tried = at, 0 }

// lastSnapshotNumber returns the number of the last captured snapshot or, if there is none, of the snapshot that the state was
// restored from.
func (b *baseSnapshots) lastSnapshotNumber() int64 {
	if b.tried != 0 {
		return b.tried
	}
	return b.committed
}
