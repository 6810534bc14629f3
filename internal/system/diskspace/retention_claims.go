package diskspace

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// # Row retention
//
// Claims.Floor gives the offset below which rows may be deleted. It is the lowest offset that a live job needs. If no job is live, it is
// the position that the last jobs reached. The oldest deletable rows go first, across all topics, so that all partitions keep an equally
// long history for rebuilds.
//
// Rejected:
//   - Deleting unread rows automatically. Data loaded today for a job submitted tomorrow would be lost.
//   - A node-wide default for that. It would be set for a log, and later delete a history.
//
// Limits. An unread topic can fill the stream and block all producers. Frequent checks look only at large topics, because each costs a
// request per partition.

// Claims describes which rows of a partition are still needed, and by which job.
type Claims struct {
	// Job is the live job that needs the oldest row, and Needs is that row's offset. Job is empty if no live job reads
	// the partition.
	Job   string
	Needs int64
	// Read is the offset of the oldest stored row that no job has read; see FirstUnread.
	Read int64
	// Yields is set if the operator allows unread rows to be deleted (source.Keep.Room).
	Yields bool
	// Keep limits the rows that no job has read.
	Keep KeepLimits
}

// KeepLimits are the limits of a topic's retention policy, as in source.Keep.
type KeepLimits struct {
	Age   time.Duration
	Bytes int64
}

// Floor returns the offset below which rows may be deleted when space is needed. Rows that a live job has yet to train
// on are always kept. Rows that no job has read are deleted only if the operator allows it.
func (c Claims) Floor() int64 {
	switch {
	case c.heldByJob():
		return c.Needs
	case c.Yields:
		return math.MaxInt64
	}
	return c.Read
}

// heldByJob reports whether it is a live job that keeps the oldest row that must stay. A job that started late is not the reason why
// the rows before its start stay.
func (c Claims) heldByJob() bool { return c.Job != "" && (c.Yields || c.Needs <= c.Read) }

// A Span is the range of offsets [From, To) that a job has read in a partition.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// MergeSpans returns the union of spans as a sorted list of spans that neither overlap nor touch. It reorders its argument.
func MergeSpans(spans []Span) (merged []Span) {
	slices.SortFunc(spans, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range spans {
		switch last := len(merged) - 1; {
		case s.To <= s.From:
		case last >= 0 && s.From <= merged[last].To:
			merged[last].To = max(merged[last].To, s.To)
		default:
			merged = append(merged, s)
		}
	}
	return merged
}

// FirstUnread returns the lowest offset from first on that lies in none of the spans. A partition loses rows only at its oldest
// end, so an unread row also keeps all later ones.
func FirstUnread(first int64, spans []Span) int64 {
	return MergeSpans(append([]Span{{-1, first}}, spans...))[0].To
}

// Part is the disk usage of one partition.
type Part struct {
	Topic          string
	Partition      int
	Bytes          int64 // bytes stored
	Reserved       int64 // bytes reserved; at least Bytes
	Messages       int64 // number of messages stored
	Appended       int64 // number of messages ever appended
	Oldest, Newest time.Time
	// First and Next give the approximate range of stored offsets, [First, Next). Next is 0 if it is unknown.
	First, Next int64
	Claims
}

// Free returns the approximate number of the partition's bytes that may be deleted.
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

// deletableBytesBefore estimates how many deletable bytes of the partition are older than time t, assuming that rows arrived at a
// constant rate.
func (p Part) deletableBytesBefore(t int64) int64 {
	first, last := p.Oldest.UnixNano(), p.Newest.UnixNano()
	switch {
	case t <= first:
		return 0
	case t > last:
		return p.Free()
	}
	return min(p.Free(), int64(float64(p.Bytes)*float64(t-first)/float64(last-first+1)))
}

// A PlannedDeletion is a planned deletion: the approximate number of bytes to delete from the oldest end of a partition.
type PlannedDeletion struct {
	Topic     string
	Partition int
	Bytes     int64
}

// ChooseRowsToDelete selects rows to delete in order to free the given number of bytes, or all deletable rows if they are fewer. It
// deletes the oldest rows first, using one cut-off time for all topics. It is a pure function.
func ChooseRowsToDelete(parts []Part, bytes int64) []PlannedDeletion {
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
	// Binary search in (first, last+1] for the earliest cut-off time that frees enough bytes.
	lo, hi := first, last+1
	for hi-lo > 1 {
		mid, sum := lo+(hi-lo)/2, int64(0)
		for _, p := range parts {
			sum += p.deletableBytesBefore(mid)
		}
		if sum >= bytes {
			hi = mid
		} else {
			lo = mid
		}
	}
	var out []PlannedDeletion
	for _, p := range parts {
		if n := p.deletableBytesBefore(hi); n > 0 {
			out = append(out, PlannedDeletion{p.Topic, p.Partition, n})
		}
	}
	slices.SortFunc(out, func(a, b PlannedDeletion) int {
		return cmp.Or(-cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	return out
}

// TopicUsage describes a topic's disk usage, and why its rows cannot be deleted to free space.
type TopicUsage struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Rows       int64  `json:"rows"`
	Bytes      int64  `json:"bytes"`
	Stay       int64  `json:"stay"` // approximate number of bytes that cannot be deleted to free space
	// live job that needs the retained rows; empty if the rows are retained because no job has read them
	Job    string    `json:"job,omitempty"`
	Oldest time.Time `json:"oldest,omitzero"`

	keep KeepLimits
}

// UsageByTopic sums parts by topic. The result is sorted by undeletable bytes, largest first.
func UsageByTopic(parts []Part) []TopicUsage {
	at := map[string]int{}
	var out []TopicUsage
	most := map[string]int64{} // for each topic, the most undeletable bytes in any one partition
	for _, p := range parts {
		i, known := at[p.Topic]
		if !known {
			i = len(out)
			at[p.Topic] = i
			out = append(out, TopicUsage{Topic: p.Topic, keep: p.Keep})
		}
		t := &out[i]
		t.Partitions++
		t.Bytes += p.Bytes
		t.Rows += max(0, p.Next-p.First)
		stays := p.Bytes - p.Free()
		t.Stay += stays
		if stays > most[p.Topic] {
			most[p.Topic], t.Job = stays, ""
			if p.heldByJob() {
				t.Job = p.Job
			}
		}
		if p.Bytes > 0 && (t.Oldest.IsZero() || p.Oldest.Before(t.Oldest)) {
			t.Oldest = p.Oldest
		}
	}
	slices.SortFunc(out, func(a, b TopicUsage) int {
		return cmp.Or(-cmp.Compare(a.Stay, b.Stay), -cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Topic, b.Topic))
	})
	return out
}

// TableHolderMark follows the name of a model or a pipe in the name under which it holds a joined table.
const TableHolderMark = ".table-"

// Why returns the reason why the topic's rows are retained, or "" if all may be deleted.
func (t TopicUsage) Why() string {
	user, _, joined := strings.Cut(t.Job, TableHolderMark)
	switch {
	case t.Stay == 0:
		return ""
	case joined:
		return user + " looks columns up in them"
	case t.Job != "":
		return fmt.Sprintf("job %s has yet to train on them or use them for evaluation", t.Job)
	}
	return "no job has read them"
}

// AdviceToFreeSpace returns advice, with commands, for freeing the topic's retained space.
func (t TopicUsage) AdviceToFreeSpace() string {
	if user, _, joined := strings.Cut(t.Job, TableHolderMark); joined {
		return fmt.Sprintf("give the stream more space, or delete the model or pipe %s, which joins the topic, and then the topic (tidemill delete topic %s)", user, t.Topic)
	}
	if t.Job != "" {
		return fmt.Sprintf("see why job %[1]s is behind (tidemill job %[1]s), or let its rows be deleted (tidemill job %[1]s cancel, then tidemill topic %[2]s --keep room)", t.Job, t.Topic)
	}
	return fmt.Sprintf("allow its oldest rows to be deleted when space is needed (tidemill topic %[1]s --keep room), or delete it (tidemill delete topic %[1]s)", t.Topic)
}
