package diskspace

// # Disk space
//
// Deleting rows requires a write, so space must be freed before the disk is full.
//
//   - Partitions reserve space before they write. Reservations always leave a part of the disk free, so no producer can outrun the check.
//   - A pipe releases rows only after it has written their output, so its target and its labels keep a sixteenth of the limit
//     (plan_reservations.go) as unused reservations.
//   - A forecast (forecast.go) multiplies each topic's rate by the time for which a pipe keeps its rows. A replay or one large input raises
//     no alarm.
//
// Rejected:
//   - JetStream's DiscardOld. It drops rows that a job has not trained.
//   - Advancing a pipe's event time by the clock while the stream is full. Its output would depend on when space ran out.
//   - File system quotas. They need an administrator, and differ between file systems.
//
// Limits. Snapshots and versions may exceed --max-disk, because losing a model costs more than delaying rows. Tidemill cannot raise the
// limit of an external server, so there a pipe that waits for later rows stays stuck until the operator adds space.

// Level classifies how full the stream's space is.
type Level int

// Values of Level. At the levels Tight and Full, old rows that are no longer needed are deleted. At Full, new rows are
// also rejected.
const (
	Roomy Level = iota
	Tight
	Full
)

func (l Level) String() string { return [...]string{"roomy", "tight", "full"}[l] }

// DiskMeasurement is a measurement of a stream's disk. All fields are in bytes.
type DiskMeasurement struct {
	Limit    int64 // total space that topics may use (--max-store)
	Stored   int64 // space used by topics and records
	Reserved int64 // space reserved by topics, whether or not it is filled
	Spare    int64 // unused space that is kept for pipes; see Reservations.Spare
	Free     int64 // free space on the disk
	Total    int64 // size of the disk; 0 if unknown, in which case only Limit applies
}

// Plan lists the actions that PlanRetention chose for a DiskMeasurement.
type Plan struct {
	// Bound is the number of bytes that topics may reserve: Limit, or less if the disk has less space.
	Bound int64
	// Drop is the number of bytes of unneeded rows to delete now.
	Drop int64
	// Settle is the number of reserved but unused bytes that partitions must release, so that others can grow.
	Settle int64
	Level  Level
}

// Usage thresholds, in percent of Plan.Bound.
const (
	tightAt  = 80 // above this usage, old rows are deleted
	easeTo   = 70 // deletion continues until usage falls to this level
	settleAt = 90 // above this share of reserved space, unused reservations are released
	fullAt   = 97 // at this usage there is barely space for another message
)

// maxSpare is the most space that topics leave free on a large disk.
const maxSpare = 8 << 30

// minSpare is the space left for snapshots and versions on a small disk, capped at a fifth of the disk.
const minSpare = 24 << 20

// sharedSpare is the minimum space left free on a large disk that other files have nearly filled.
const sharedSpare = 512 << 20

// HeadroomBytes returns the bytes of a disk that topics leave free: about a tenth, for snapshots, versions and the records
// needed to delete rows. The argument available is the space that other files do not use. If that space is small, as on
// many laptops, the result is limited to half of it, or to sharedSpare if that is more.
func HeadroomBytes(total, available int64) int64 {
	tenth := max(min(total/10, maxSpare), min(total/5, minSpare))
	return min(tenth, max(available/2, sharedSpare))
}

// HasRoomForSegment reports whether the stream can take a segment of the given size. Rows are deleted a whole segment at a time, and
// only ordinary appends wait for space. So a small stream takes no large segments, and a nearly full one none at all.
func HasRoomForSegment(s DiskMeasurement, bytes int64) bool {
	bound := PlanRetention(s).Bound
	return bytes <= bound/16 && max(s.Stored, s.Reserved)+bytes <= bound/100*settleAt
}

// PlanRetention returns the plan for a disk state. It is a pure function.
func PlanRetention(s DiskMeasurement) Plan {
	p := Plan{Bound: s.Limit}
	if s.Total > 0 {
		available := s.Stored + s.Free
		p.Bound = max(0, min(p.Bound, available-HeadroomBytes(s.Total, available)))
	}
	switch {
	case s.Stored >= (p.Bound-s.Spare)/100*fullAt:
		p.Level = Full
	case s.Stored > p.Bound/100*tightAt:
		p.Level = Tight
	}
	if p.Level > Roomy {
		p.Drop = s.Stored - p.Bound/100*easeTo
	}
	// Space that one partition has reserved but does not use is unavailable to the others, so reclaim half of it.
	if s.Reserved > p.Bound/100*settleAt {
		p.Settle = (s.Reserved - s.Stored) / 2
	}
	p.Settle = max(p.Settle, s.Reserved-p.Bound)
	return p
}
