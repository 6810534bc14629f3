package diskspace

import "time"

// This file keeps a full stream from jamming. Rows can be deleted only after pipes have written their output, and some pipes
// release rows only after later ones have arrived. Both need space.

// Need says why a topic has to accept rows so that other rows can be deleted.
type Need int

// Values of Need, in rising order of priority.
const (
	NoNeed Need = iota
	// NeedsLaterRows is for a topic whose rows a pipe keeps until later event times arrive, and for a job's dead letters.
	NeedsLaterRows
	// NeedsOutput is for the target of a pipe.
	NeedsOutput
	// NeedsLabels is for the topic in which the labels of waiting rows arrive.
	NeedsLabels
)

const (
	spareDivisor = 16       // the targets and labels of pipes together get this fraction of the bound as spare space
	messageRoom  = 1 << 20  // free space in which any message fits
	leastGrant   = 64 << 10 // smallest step by which a reservation grows
	// minOverdraft is the number of bytes by which even a small stream may exceed its limit.
	minOverdraft = 16 << 20
	// firstGrantWait is how long a stream is jammed before the first grant, and the shortest interval between grants.
	firstGrantWait = 2 * time.Second
)

// Overdraft returns the number of bytes by which a jammed stream may exceed its bound. That is a quarter of the bound, but leaves half of the
// disk's headroom free.
func (s DiskMeasurement) Overdraft(bound int64) int64 {
	most := max(bound/4, minOverdraft)
	if s.Total > 0 {
		available := s.Stored + s.Free
		most = min(most, available-HeadroomBytes(s.Total, available)/2-bound)
	}
	return max(0, most)
}

// Reservations describes how the partitions share the stream's space.
type Reservations struct {
	Parts     []Part
	Needs     map[string]Need // by topic
	Bound     int64           // see Plan.Bound
	Overdraft int64           // see DiskMeasurement.Overdraft
}

// A Grant raises the reservation of a partition.
type Grant struct {
	Topic     string
	Partition int
	Bytes     int64
}

// sparePerPartition returns the unused reservation that each partition of a target or of labels should have.
func (r Reservations) sparePerPartition() int64 {
	n := int64(0)
	for _, p := range r.Parts {
		if r.Needs[p.Topic] >= NeedsOutput {
			n++
		}
	}
	return r.Bound / spareDivisor / max(1, n)
}

// Spare returns the space that is kept for targets and labels, and that other topics therefore cannot use.
func (r Reservations) Spare() (bytes int64) {
	spare := r.sparePerPartition()
	for _, p := range r.Parts {
		if r.Needs[p.Topic] >= NeedsOutput {
			bytes += min(spare, p.Reserved-p.Bytes)
		}
	}
	return bytes
}

// Protected returns a function that gives the unused reservation that a topic's partitions keep when others need space.
func (r Reservations) Protected() func(topic string) int64 {
	spare, exhausted := r.sparePerPartition(), r.IsExhausted()
	return func(topic string) (bytes int64) {
		if r.Needs[topic] >= NeedsOutput {
			bytes = spare
		}
		if r.Needs[topic] > NoNeed && exhausted {
			bytes = max(bytes, 2*messageRoom)
		}
		return bytes
	}
}

// IsExhausted reports whether so little space is left that appends may be refused.
func (r Reservations) IsExhausted() bool {
	left := r.Bound - r.Spare()
	for _, p := range r.Parts {
		left -= p.Bytes
	}
	return left < max(r.Bound/100*(100-fullAt), messageRoom+leastGrant*int64(len(r.Parts)))
}

// PlanGrants returns the reservations to raise. Targets and labels get their spare space back once they have used half of it.
// Only labels may get it from the overdraft, because nothing frees a label before its row.
//
// If unjam is true, each partition with a Need also gets space for about one more message from the overdraft.
func (r Reservations) PlanGrants(unjam bool) (grants []Grant) {
	spare, reserved := r.sparePerPartition(), int64(0)
	for _, p := range r.Parts {
		reserved += p.Reserved
	}
	for _, p := range r.Parts {
		need, unused, bytes := r.Needs[p.Topic], p.Reserved-p.Bytes, int64(0)
		if need >= NeedsOutput && unused < spare/2 {
			limit := r.Bound
			if need == NeedsLabels {
				limit += r.Overdraft / 2
			}
			bytes = min(spare-unused, limit-reserved)
		}
		if unjam && need > NoNeed && unused < messageRoom {
			oneMessage := max(p.Bytes/max(1, p.Messages)+leastGrant, unused) // space that stays unused may be too small, so it doubles
			bytes = max(bytes, min(oneMessage, r.Bound+r.Overdraft-reserved))
		}
		if bytes >= leastGrant {
			grants = append(grants, Grant{p.Topic, p.Partition, bytes})
			reserved += bytes
		}
	}
	return grants
}

// Jam times the grants that let a jammed stream move on. Their intervals grow with the jam's age, so that the overdraft lasts long.
// The zero value is a stream that is not jammed.
type Jam struct{ since, granted time.Time }

// Step records whether the stream is jammed: its space is exhausted, and no rows could be deleted. It reports whether the next
// grants are due.
func (j *Jam) Step(jammed bool, now time.Time) (due bool) {
	switch {
	case !jammed:
		*j = Jam{}
	case j.since.IsZero():
		*j = Jam{now, now}
	case now.Sub(j.granted) >= max(firstGrantWait, j.granted.Sub(j.since)/4):
		j.granted = now
		return true
	}
	return false
}
