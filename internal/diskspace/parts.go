package diskspace

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// Claims say who needs rows of a partition.
type Claims struct {
	// Job is the live job that needs the oldest row of all that are needed, Needs that row's offset. "":
	// no live job reads the partition.
	Job   string
	Needs int64
	// Read is how far those jobs had got that are over; 0: none has read a row.
	Read int64
	// Yields: the operator lets rows go that no job has read (source.Keep.Room).
	Yields bool
}

// Floor returns the offset below which rows may go when room is needed. This is the one rule: a live job
// keeps what it has yet to train, and rows that nobody has read are given up by the operator alone.
func (c Claims) Floor() int64 {
	switch {
	case c.Job != "":
		return c.Needs
	case c.Yields:
		return math.MaxInt64
	}
	return c.Read
}

// Part is what a partition takes.
type Part struct {
	Topic          string
	Partition      int
	Bytes          int64 // stored
	Reserved       int64 // at least Bytes
	Oldest, Newest time.Time
	// First and Next are about the offsets held, [First, Next); Next is 0 where that is not known.
	First, Next int64
	Claims
}

// Free returns about how many of the partition's bytes may go.
func (p Part) Free() int64 {
	floor := p.Floor()
	switch {
	case floor <= p.First:
		return 0
	case p.Next <= p.First || floor >= p.Next:
		return p.Bytes
	}
	return int64(float64(p.Bytes) * float64(floor-p.First) / float64(p.Next-p.First))
}

// before returns about how many bytes may go that came before a time: a log fills evenly, as far as is known.
func (p Part) before(t int64) int64 {
	first, last := p.Oldest.UnixNano(), p.Newest.UnixNano()
	switch {
	case t <= first:
		return 0
	case t > last:
		return p.Free()
	}
	return min(p.Free(), int64(float64(p.Bytes)*float64(t-first)/float64(last-first+1)))
}

// Going is what has to go of a partition: about so many bytes, its oldest.
type Going struct {
	Topic     string
	Partition int
	Bytes     int64
}

// Choose returns what goes so that bytes become free, or all that may go where that is less. The oldest rows
// go first, whichever topic they are in: what goes is what came before one moment. It is a pure function.
func Choose(parts []Part, bytes int64) []Going {
	first, last, free := int64(math.MaxInt64), int64(math.MinInt64), int64(0)
	for _, p := range parts {
		if n := p.Free(); n > 0 {
			free += n
			first, last = min(first, p.Oldest.UnixNano()), max(last, p.Newest.UnixNano())
		}
	}
	if bytes = min(bytes, free); bytes <= 0 {
		return nil
	}
	// The earliest moment before which enough came lies in (first, last+1].
	lo, hi := first, last+1
	for hi-lo > 1 {
		mid, sum := lo+(hi-lo)/2, int64(0)
		for _, p := range parts {
			sum += p.before(mid)
		}
		if sum >= bytes {
			hi = mid
		} else {
			lo = mid
		}
	}
	var out []Going
	for _, p := range parts {
		if n := p.before(hi); n > 0 {
			out = append(out, Going{p.Topic, p.Partition, n})
		}
	}
	slices.SortFunc(out, func(a, b Going) int {
		return cmp.Or(-cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return out
}

// Topic is what a topic takes, and why its rows stay when room is needed.
type Topic struct {
	Topic      string    `json:"topic"`
	Partitions int       `json:"partitions"`
	Rows       int64     `json:"rows"`
	Bytes      int64     `json:"bytes"`
	Stay       int64     `json:"stay"`          // of Bytes, about so many stay when room is needed
	Job        string    `json:"job,omitempty"` // the live job that they stay for; "": no job has read them
	Oldest     time.Time `json:"oldest,omitzero"`
}

// Topics adds up parts, the topic that keeps most from others first.
func Topics(parts []Part) []Topic {
	at := map[string]int{}
	var out []Topic
	most := map[string]int64{} // that stays in one partition, by topic
	for _, p := range parts {
		i, known := at[p.Topic]
		if !known {
			i = len(out)
			at[p.Topic] = i
			out = append(out, Topic{Topic: p.Topic})
		}
		t := &out[i]
		t.Partitions++
		t.Bytes += p.Bytes
		t.Rows += max(0, p.Next-p.First)
		stays := p.Bytes - p.Free()
		t.Stay += stays
		if stays > most[p.Topic] {
			most[p.Topic], t.Job = stays, p.Job
		}
		if p.Bytes > 0 && (t.Oldest.IsZero() || p.Oldest.Before(t.Oldest)) {
			t.Oldest = p.Oldest
		}
	}
	slices.SortFunc(out, func(a, b Topic) int {
		return cmp.Or(-cmp.Compare(a.Stay, b.Stay), -cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Topic, b.Topic))
	})
	return out
}

// Why says why the topic's rows stay; "" where all may go.
func (t Topic) Why() string {
	switch {
	case t.Stay == 0:
		return ""
	case t.Job != "":
		return fmt.Sprintf("job %s has yet to train or to judge by them", t.Job)
	}
	return "no job has read them"
}

// Remedy names the commands that free what the topic keeps from others.
func (t Topic) Remedy() string {
	if t.Job != "" {
		return fmt.Sprintf("see why job %[1]s is behind (tidemill job %[1]s), or give its rows up (tidemill job %[1]s cancel, then tidemill topic %[2]s --keep room)", t.Job, t.Topic)
	}
	return fmt.Sprintf("let its oldest rows go whenever room is needed (tidemill topic %[1]s --keep room), or delete it (tidemill delete topic %[1]s)", t.Topic)
}
