package evaluator

import (
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// A windowBackfill warms up the windowed aggregates for a table of rows, such as a file, from the topic rows that precede it.
//
// Times alone cannot separate the topic's rows from the table's: many rows may share the time at which the table
// begins, and a table may have late rows. So a row of the topic is also left out if the table has a row with the same
// time and values.
type windowBackfill struct {
	r       *Replay
	log     *OpenedTopic // the topic with the earlier rows
	plan    *windowed.Plan
	columns []string // columns whose values, together with the time, identify a row
	// inTable counts the table's rows by fingerprint. It covers only rows whose time is not later than that of the
	// table's first row.
	inTable map[uint64]int
	first   int64 // the time of the table's first row, or feature.NoTime
	buffer  []byte
}

func newWindowBackfill(r *Replay, l *OpenedTopic, plan *windowed.Plan, table *arrow.Schema) *windowBackfill {
	h := &windowBackfill{r: r, log: l, plan: plan, inTable: map[uint64]int{}, first: feature.NoTime}
	number := func(t arrow.DataType) bool { return arrow.IsInteger(t.ID()) || t.ID() == arrow.FLOAT64 }
	for _, f := range l.Schema().Fields() {
		other, _ := table.FieldsByName(f.Name)
		// the label does not identify a row, because it may have been corrected
		if len(other) == 0 || slices.Contains(windowed.LabelSourceColumns(r.Spec), f.Name) || slices.Contains(rowset.TimeColumns(r.Spec), f.Name) {
			continue
		}
		if arrow.TypeEqual(f.Type, other[0].Type) || number(f.Type) && number(other[0].Type) {
			h.columns = append(h.columns, f.Name)
		}
	}
	return h
}

func (h *windowBackfill) rowFingerprint(batch arrow.RecordBatch, i int, ms int64) uint64 {
	h.buffer = binary.AppendVarint(h.buffer[:0], ms)
	for _, name := range h.columns {
		h.buffer = append(rows.AppendJSONValue(h.buffer, batch.Column(batch.Schema().FieldIndices(name)[0]), i), ',')
	}
	return xxh3.Hash(h.buffer)
}

// excludeTableRow records the table's next row, so that the topic's copy of it does not count.
func (h *windowBackfill) excludeTableRow(batch arrow.RecordBatch, i int, ms int64) {
	if h.first == feature.NoTime {
		h.first = ms
	}
	if ms <= h.first {
		h.inTable[h.rowFingerprint(batch, i, ms)]++
	}
}

// aggregatesBefore returns the windowed aggregates of the topic's rows up to the time of the table's first row.
func (h *windowBackfill) aggregatesBefore(ctx context.Context) (*windowed.Pages, error) {
	r, l, begin := h.r, h.log, h.first
	pages := h.plan.Pages()
	// A window can reach back by its length plus one time bucket, and a bucket is no longer than the window.
	since := begin - (2*h.plan.Longest() + r.Spec.Time.MaxOutOfOrder).Milliseconds()
	start, err := h.cutBeforeTime(ctx, since-2*l.UpstreamPipeLookback().Milliseconds())
	if err != nil {
		return nil, err
	}
	isRestored := false
	if dropped := l.Info.First.Rows(); (dropped > 0 || l.HasHistory()) && start.Rows() == dropped && !l.IsInHistory(begin) {
		until, oldest, err := h.firstOffsetsAt(ctx, begin)
		if err != nil {
			return nil, err
		}
		if oldest > begin-h.plan.Longest().Milliseconds() { // a snapshot may hold the rows that the topic lacks
			f, err := r.restoreWindowFollower(ctx, l, h.plan, until, 0)
			if err != nil {
				return nil, err
			}
			pages, start, isRestored = f.Pages[0], f.Next, true
		}
	}
	add := func(batch arrow.RecordBatch) error {
		return visitExceptBadRows(batch, h.plan.RowsSkippedByWindows(batch), func(batch arrow.RecordBatch) error {
			var bad []feature.BadRow
			for i, ms := range h.plan.Times(nil, batch) {
				if ms < since || ms > begin {
					bad = append(bad, feature.BadRow{Row: i})
				} else if id := h.rowFingerprint(batch, i, ms); h.inTable[id] > 0 {
					h.inTable[id]--
					bad = append(bad, feature.BadRow{Row: i})
				}
			}
			return visitExceptBadRows(batch, bad, func(batch arrow.RecordBatch) error { return h.note(pages, batch) })
		})
	}
	if !isRestored {
		complete, err := l.ScanHistory(ctx, h.plan, since, 0, add)
		if err != nil {
			return nil, err
		}
		if !complete {
			r.AddNote("the topic of the job's history lacks rows or columns, so windows that reach back to it are incomplete")
		}
	}
	return pages, r.scanBetweenCuts(ctx, l, start, l.Info.Next, add)
}

// note adds rows of the topic to pages. The events that precede a label join lack the keys that only windows over the label read. These
// get nulls, since such windows are later replaced by those of the job's own topic.
func (h *windowBackfill) note(pages *windowed.Pages, batch arrow.RecordBatch) error {
	fields, columns := batch.Schema().Fields(), slices.Clone(batch.Columns())
	for _, f := range h.plan.Needs() {
		if !batch.Schema().HasField(f.Name) && len(h.r.Spec.Stream.Pipes) > 0 {
			nulls := array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, int(batch.NumRows()))
			defer nulls.Release()
			fields, columns = append(fields, f), append(columns, nulls)
		}
	}
	whole := array.NewRecordBatch(arrow.NewSchema(fields, nil), columns, batch.NumRows())
	defer whole.Release()
	return h.plan.Note(pages, whole)
}

// forEachEventTime calls f with the offset and event time of each row in a range of partition p, until f returns false.
func (h *windowBackfill) forEachEventTime(ctx context.Context, p int, rng tidemill.Range, f func(offset, ms int64) bool) error {
	clock := h.log.EventTimeReader(h.plan)
	for b, err := range source.Scan(ctx, h.log.Topic, p, rng, batchRows) {
		if err != nil {
			return fmt.Errorf("read topic %s: %w", h.log.Info.Name, err)
		}
		if clock == nil { // the rows' times are not known, so any of them may be recent
			f(rng.First, math.MaxInt64)
			return nil
		}
		for i, ms := range clock.Times(nil, b.Rows) {
			if !f(b.Offset(i), ms) {
				return nil
			}
		}
	}
	return nil
}

// cutBeforeTime returns a cut below which all rows are older than since. It assumes that rows are appended after their event
// time. If a partition's rows contradict that, the cut is at that partition's beginning.
func (h *windowBackfill) cutBeforeTime(ctx context.Context, since int64) (tidemill.Cut, error) {
	const checked = 256 // number of rows before the found offset that are checked
	l := h.log
	start := l.Info.First.Clone()
	for p, first := range l.Info.First {
		// allow a day for event times that lack a time zone
		offset, err := l.Topic.OffsetAt(ctx, p, time.UnixMilli(max(0, since)).Add(-24*time.Hour))
		if err != nil {
			return nil, err
		}
		offset = max(first, min(offset, l.Info.Next[p]))
		start[p] = offset
		err = h.forEachEventTime(ctx, p, tidemill.Range{First: max(first, offset-checked), Next: offset}, func(_, ms int64) bool {
			if ms >= since {
				start[p] = first
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return start, nil
}

// firstOffsetsAt returns each partition's first offset with a time of begin or later, and the oldest time before these offsets.
func (h *windowBackfill) firstOffsetsAt(ctx context.Context, begin int64) (cut tidemill.Cut, oldest int64, err error) {
	l := h.log
	cut, oldest = l.Info.Next.Clone(), math.MaxInt64
	for p, first := range l.Info.First {
		err := h.forEachEventTime(ctx, p, tidemill.Range{First: first, Next: cut[p]}, func(offset, ms int64) bool {
			if ms >= begin {
				cut[p] = offset
			} else if ms != feature.NoTime {
				oldest = min(oldest, ms)
			}
			return ms < begin
		})
		if err != nil {
			return nil, 0, err
		}
	}
	return cut, oldest, nil
}
