package diskspace

// Level says how much room is left.
type Level int

// Levels. Beyond Tight old rows that nobody needs go; at Full new rows are refused.
const (
	Roomy Level = iota
	Tight
	Full
)

func (l Level) String() string { return [...]string{"roomy", "tight", "full"}[l] }

// State is what is known of a stream's disk at one moment, in bytes.
type State struct {
	Limit    int64 // that topics may take in all (--max-store)
	Stored   int64 // by topics and records
	Reserved int64 // by topics, whether or not they have filled it
	Free     int64 // on the disk
	Total    int64 // of the disk; 0: not known, and Limit alone counts
}

// Plan is what to do about a State.
type Plan struct {
	// Bound is how much topics may reserve from now on: Limit, or less where the disk has less.
	Bound int64
	// Drop is how much of what nobody needs has to go now.
	Drop int64
	// Settle is how much partitions give back of what they have reserved and do not use, so that others can grow.
	Settle int64
	Level  Level
}

// The marks, in hundredths of Bound.
const (
	tightAt = 80 // above it old rows go
	easeTo  = 70 // until so much is left
	fullAt  = 97 // above it hardly a message fits
)

// mostSpare bounds what of a large disk is left to everything but rows.
const mostSpare = 8 << 30

// leastSpare is what snapshots and versions need of a disk however small, if that is no more than a fifth of it.
const leastSpare = 24 << 20

// sharedSpare is the least that is left free of a large disk which other files have nearly filled.
const sharedSpare = 512 << 20

// Spare is how much of a disk topics leave free: a tenth, for snapshots, versions, and the records by
// which rows are dropped. room is what other files have not taken of the disk. Where a tenth would be
// most of that, as on many laptops, topics get half of it.
func Spare(total, room int64) int64 {
	tenth := max(min(total/10, mostSpare), min(total/5, leastSpare))
	return min(tenth, max(room/2, sharedSpare))
}

// Decide returns what to do. It is a pure function.
func Decide(s State) Plan {
	p := Plan{Bound: s.Limit}
	if s.Total > 0 {
		room := s.Stored + s.Free
		p.Bound = max(0, min(p.Bound, room-Spare(s.Total, room)))
	}
	switch {
	case s.Stored >= p.Bound/100*fullAt:
		p.Level = Full
	case s.Stored > p.Bound/100*tightAt:
		p.Level = Tight
	}
	if p.Level > Roomy {
		p.Drop = s.Stored - p.Bound/100*easeTo
	}
	// What one partition has reserved and does not use, another one lacks.
	if s.Reserved > p.Bound/100*90 {
		p.Settle = (s.Reserved - s.Stored) / 2
	}
	p.Settle = max(p.Settle, s.Reserved-p.Bound)
	return p
}
