package follow

import (
	"context"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/merged"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
)

// # Serving follows the log
//
// A request does not name a partition, so where partitions are not merged, a key's pages from all of them are added.

// Start describes the state that JobTopic.RestoreFollower prepares.
type Start struct {
	// Store holds the snapshots of the job named Job. If it is nil, the state is computed from the topic alone.
	Store *blob.Bucket
	Job   string
	// Stream holds the topic of the job's history. It is needed only for a JobTopic from NewJobTopic.
	Stream source.Stream
	// Snapshot is the number of that job's snapshot at At, if the caller knows it. It saves the search for one.
	Snapshot int64
	// At is the position from which rows need complete windows. nil means the end of the topic.
	At tidemill.Cut
	// Merge asks for one state for all partitions, even if the job keeps one for each.
	Merge bool
	// Live also includes the rows that were appended within the last window, and at least liveRows rows. A replica needs
	// them for requests whose times are older than the topic's newest rows.
	Live bool
	// MostRows limits how far back reading starts if there is no snapshot. 0 means no limit.
	MostRows int64
}

// liveRows is the number of rows that a replica reads in a fraction of a second.
const liveRows = 1 << 18

// A WindowFollower is a Cursor with the state of a job's windows. RestoreFollower positions it; the rows that it then reads must be
// passed to Add, or to a method of the plan that adds them to Pages.
type WindowFollower struct {
	*Cursor
	// Pages holds one state for each partition, or a single state for all.
	Pages []*windowed.Pages
	// Incomplete is set if the topic no longer holds rows that the windows may need.
	Incomplete bool
	// LacksHistory is set if some of these rows belong to the topic of the job's history.
	LacksHistory bool
	// Gaps has, by partition, the offset that follows the last such rows. See JobTopic.WindowsReachGap.
	Gaps map[int]int64
	// Appended is the append time of the newest row that Add has added, or zero.
	Appended time.Time

	plan     *windowed.Plan
	restored bool // whether the pages come from a snapshot
	// historySince is the event time from which the rows of the job's history were read, if there is one and no snapshot.
	historySince int64
}

// NewEmptyFollower returns a WindowFollower at the given position whose windows are empty. The argument merge is as Start.Merge.
func (l *JobTopic) NewEmptyFollower(plan *windowed.Plan, at tidemill.Cut, merge bool) *WindowFollower {
	f := &WindowFollower{Cursor: l.Cursor(at, merge || l.spec.Train.Lanes > 0 || !l.own), plan: plan, Gaps: map[int]int64{}}
	for p := range at {
		if p == 0 || !f.merged {
			f.Pages = append(f.Pages, plan.FollowerPages())
		}
	}
	return f
}

// RestoreFollower returns a WindowFollower at a position from which the windows of plan become complete by start.At. The
// position lies beyond start.At only if the job's history has the rows in between.
func (l *JobTopic) RestoreFollower(ctx context.Context, plan *windowed.Plan, start Start) (*WindowFollower, error) {
	f := l.NewEmptyFollower(plan, nil, start.Merge)
	if start.Store != nil && l.own {
		search := start
		if l.history != nil && start.At != nil { // the job's first snapshot also serves the copies before it
			search.At = start.At.Max(l.history.Cut)
		}
		past, err := readWindows(ctx, search, l.spec.Stream.Topic, plan, l.spec.Train.Lanes > 0)
		if err != nil {
			return nil, err
		}
		// A snapshot beyond the end of the topic belongs to an earlier topic of that name.
		if past != nil && len(past.Pages) > 0 && l.Info.Next.Max(past.Cut).Rows() == l.Info.Next.Rows() {
			f.Next, f.Pages, f.restored = past.Cut.Clone(), past.Pages, true
		}
	}
	if f.merged && len(f.Pages) > 1 {
		for p, other := range f.Pages[1:] {
			other.Export(p+1, f.Pages[0].Restore)
		}
		f.Pages = f.Pages[:1]
	}
	if err := f.Resume(ctx, l, start); err != nil || f.restored {
		return f, err
	}
	return f, f.addHistory(ctx, start)
}

// Resume continues with a newly opened JobTopic of the same topic. It adds the partitions that f does not have yet, as
// RestoreFollower would, and skips the rows that the topic has dropped.
func (f *WindowFollower) Resume(ctx context.Context, l *JobTopic, start Start) error {
	f.log = l
	at := l.Info.Next
	if start.At != nil {
		at = start.At
	}
	first := make(tidemill.Cut, max(len(at), len(f.Next)))
	copy(first, l.Info.First)
	floor, least := first, at
	if start.MostRows > 0 {
		floor = MoveOffsetsBack(first, at, start.MostRows)
	}
	if start.Live {
		least = MoveOffsetsBack(first, at, liveRows)
	}
	for p := len(f.Next); p < len(at); p++ {
		from := at[p]
		if p < l.Info.Partitions {
			var err error
			if from, err = l.WindowBackfillOffset(ctx, f.plan, p, floor[p], min(at[p], l.Info.Next[p])); err != nil {
				return err
			}
		}
		if start.Live {
			appended, err := l.Topic.OffsetAt(ctx, p, time.Now().Add(-f.plan.Longest()-l.UpstreamPipeLookback()-l.spec.Time.MaxOutOfOrder))
			if err != nil {
				return err
			}
			from = max(first[p], min(from, least[p], appended))
		}
		f.Next = append(f.Next, from)
		if from > 0 && from == first[p] {
			f.Gaps[p], f.Incomplete = from, true
		}
		if len(f.Pages) == 0 || !f.merged {
			f.Pages = append(f.Pages, f.plan.FollowerPages())
		}
	}
	for p := range f.Next {
		if f.Next[p] < first[p] {
			f.Next[p], f.Gaps[p], f.Incomplete = first[p], first[p], true
		}
	}
	return nil
}

// Add adds a piece that Read has returned to the windows.
func (f *WindowFollower) Add(p TopicBatch) error {
	if p.Appended.After(f.Appended) {
		f.Appended = p.Appended
	}
	switch {
	case f.merged:
		return f.plan.Note(f.Pages[0], p.Rows)
	case p.Span == nil:
		return f.plan.Note(f.Pages[p.Partition], p.Rows)
	}
	parts, err := merged.Split(p.Batch, *p.Span)
	for _, part := range parts {
		if err == nil {
			err = f.plan.Note(f.Pages[part.Partition], part.Rows)
		}
		part.Rows.Release()
	}
	return err
}

// catchUpRows is the number of rows that CatchUp adds at a time.
const catchUpRows = 4096

// CatchUp adds the rows before a cut to the windows.
func (f *WindowFollower) CatchUp(ctx context.Context, to tidemill.Cut) error {
	for p, err := range f.Read(ctx, to, catchUpRows) {
		if err == nil {
			err = f.Add(p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
