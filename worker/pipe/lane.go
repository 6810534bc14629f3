package pipe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/worker/pipe/core"
)

// # Pipes resume from the last key
//
// Each target partition has one key prefix per source partition. The prefix names the pipe, the source and the partitioning, so deleting
// and resubmitting a pipe adds no duplicates.
//
// A pipe is not named after its file, since renaming the file would then append everything again.
//
// Rejected:
//   - A single owner enforced by epochs. The stream would have to check them.
//   - Running pipes on workers. Workers would need write access to every topic.
//
// # Keys of appends
//
// An append's key is pipe:NAME:HASH/P/AFTER..NEXT, and is stored as pipe:NAME:HASH/P/NEXT. It means that this partition of the target has
// all its rows from partition P of the source before offset NEXT. HASH is the 64-bit FNV-1a hash, in hexadecimal, of TOPIC IDENTITY KEY
// PARTITIONS, with the first three quoted as in Go.

// Limits on the rows that a lane reads, and the bytes that it appends, at a time.
const (
	chunkRows   = 4096
	appendBytes = 512 << 10 // this size is small enough for every stream driver
)

// lane transforms the rows of one source partition and appends them to the target. It belongs to one goroutine, which
// calls the method step until that reports the end. Each step carries out one action that the protocol's state machine
// (core.Core) requests.
type lane struct {
	q           *compiledQuery
	p           int
	from, into  source.Topic
	intoSchema  *arrow.Schema // the columns of into at the lane's first append; nil until then
	stream      source.Stream // holds the dead-letter topic
	transformer *transformer
	chunk       int // maximum number of rows per read; 0 means chunkRows
	core        *core.Core
	todo        core.Effect
	reader      source.Reader
	held        *tidemill.Batch            // batch that was read but not yet transformed
	labels      joinResult                 // labels of the held batch, once the join has decided them
	rest        []tidemill.Batch           // rows that follow the held batch and whose labels or scores were not ready; the last come first
	scorers     map[string]*countingScorer // by model
	joiner      *labelJoiner               // label join; nil if the pipe has no delayed labels
	keySearch   *keyColumnSearch           // nil unless the pipe copies a table and knows no key columns
	parts       []arrow.RecordBatch        // parts of the chunk that is being appended
	labelled    [][]bool                   // for each row of parts, whether it counts as written; a row whose label is unknown does not
	stamps      [][]source.WriteStamp      // for each row of parts, its stamp in the source
	read        stampsOfBatch              // of the batch that was read last
	versions    map[string]int64           // version that scored the current chunk, by model
	notNumbers  map[string]int64           // non-numeric results in the current chunk, by column; nil once reported
	leftOut     map[string]int64           // unwritten rows of the current chunk, by reason; nil once reported
	// remainder describes the last rows of the partition that stay unread because their labels are not known when the
	// pipe reaches its end offset. It is nil until a row cannot be written.
	remainder   *tailTooRecentToLabel
	appended    time.Time // time at which the newest row read was appended to the source
	eventMillis int64     // event time of that row, if the pipe has windows in event time; otherwise 0

	// moved is called with the numbers of source rows processed and target rows written. It may be nil.
	moved func(l *lane, read, written int64)
}

// findResumeOffset determines the offset at which the partition resumes, and returns the number of rows that the source dropped
// before they were read. The argument first is the oldest offset that the source still holds. The argument noted is the
// checkpoint from the pipe's record. It must be read before this call, so that the target already has every append that
// it covers.
func (l *lane) findResumeOffset(ctx context.Context, first, noted, end int64) (gone int64, err error) {
	cfg := core.Config{Noted: noted, End: end}
	if o := l.q.spec.Stream.Offsets; l.p < len(o) {
		cfg.Begin = o[l.p]
	}
	cfg.Last = slices.Repeat([]int64{core.Never}, l.q.rec.Fills.Partitions)
	for t := range cfg.Last {
		if l.q.dealer != nil || t == l.defaultTargetPartition() {
			if cfg.Last[t], err = l.lastAppendedOffset(ctx, t); err != nil {
				return 0, err
			}
		}
	}
	if err := l.transformer.copied.catchUp(ctx, l.into); err != nil {
		return 0, err
	}
	l.core = core.New(cfg)
	if gone = first - l.core.Position(); gone > 0 {
		cfg.Begin = first
		l.core = core.New(cfg)
	}
	if l.joiner != nil && l.core.Position() > 0 {
		l.joiner.resume()
	}
	l.todo, err = l.core.Step(core.Event{Kind: core.Begun})
	l.tellScorers()
	return max(0, gone), err
}

// defaultTargetPartition returns the target partition for this source partition's rows if the pipe has no partitioning key.
func (l *lane) defaultTargetPartition() int { return l.p % l.q.rec.Fills.Partitions }

// lastAppendedOffset returns the source offset recorded in the key of this source partition's last append to a target partition, or 0
// if there is no such append.
func (l *lane) lastAppendedOffset(ctx context.Context, target int) (int64, error) {
	key, err := l.into.LastKey(ctx, target, l.q.rec.appendKeyPrefix(l.p))
	if err != nil || key == "" {
		return 0, err
	}
	_, n, err := source.SplitAppendKey(key)
	return n, err
}

// runNextEffect carries out the core's next effect, and reports whether the lane has finished. It blocks while there are no
// rows. It is always safe to call again after an error.
func (l *lane) runNextEffect(ctx context.Context) (over bool, err error) {
	ev := core.Event{}
	switch l.todo.Kind {
	case core.End:
		return true, nil
	case core.Fetch:
		ev, err = l.readAndTransform(ctx)
	case core.Append:
		ev, err = l.append(ctx)
	}
	if errors.Is(err, errSettled) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	was := l.core.Position()
	if l.todo, err = l.core.Step(ev); err != nil {
		return false, err
	}
	if l.todo.Kind != core.Append {
		l.releaseOutputRows()
	}
	l.tellScorers()
	if now := l.core.Position(); l.moved != nil && now != was {
		l.moved(l, now-was, 0)
	}
	return l.todo.Kind == core.End, nil
}

// tellScorers lets each countingScorer drop the scores of the rows that the lane has passed.
func (l *lane) tellScorers() {
	for _, scorer := range l.scorers {
		scorer.laneMoved(l.p, l.core.Position())
	}
}

// readAndTransform reads a batch and transforms it into the parts to append.
func (l *lane) readAndTransform(ctx context.Context) (core.Event, error) {
	if n := len(l.rest); l.held == nil && n > 0 {
		l.held, l.rest = new(l.rest[n-1]), l.rest[:n-1]
	}
	if l.held == nil {
		if l.reader == nil {
			r, err := l.from.Reader(ctx, l.p, l.todo.From)
			if err != nil {
				return core.Event{}, err
			}
			l.reader = r
		}
		most := int64(cmp.Or(l.chunk, chunkRows))
		if l.todo.Most > 0 {
			most = min(most, l.todo.Most)
		}
		b, err := l.reader.Next(ctx, int(most))
		if err != nil {
			l.closeReader()
			return core.Event{}, err
		}
		if l.q.table != nil {
			l.transformer.arrivals = source.Arrivals(l.reader, b)
		}
		if l.q.rec.Fills.Partitions > 1 {
			l.read = readStamps(l.reader, b, len(l.q.rec.Cut))
		}
		if end := l.todo.From + l.todo.Most; l.todo.Most > 0 && b.Range.Next > end { // the reader can overshoot where offsets have gaps
			part := b.Slice(tidemill.Range{First: b.Range.First, Next: end})
			b.Rows.Release()
			b = part
		}
		l.held = &b
	}
	if err := l.keySearch.check(ctx, l.held.Rows); err != nil {
		return core.Event{}, err
	}
	if l.labels.verdicts == nil { // the verdicts are already set if this step is a retry
		if err := l.awaitScores(ctx); err != nil {
			return core.Event{}, err
		}
		labels, err := l.awaitLabels(ctx)
		if err != nil {
			return core.Event{}, err
		}
		l.labels = labels
	}
	if err := writeDeadLetters(ctx, l.stream, l.q.rec, l.p, l.held.Bad); err != nil {
		return core.Event{}, err
	}
	m, err := l.transformer.transform(ctx, *l.held, l.labels)
	if err != nil {
		return core.Event{}, err
	}
	ev := core.Event{Kind: core.Read, Range: l.held.Range}
	if m.rows != nil {
		defer m.rows.Release()
		if ev.Parts, err = l.splitOutputForAppends(m); err != nil {
			l.releaseOutputRows()
			return core.Event{}, err
		}
	}
	l.noteEventTime(l.held.Rows)
	l.held.Rows.Release()
	l.labels = joinResult{}
	l.held, l.versions, l.notNumbers, l.leftOut, l.appended = nil, m.versions, m.notNumbers, m.leftOut, l.held.Appended
	return ev, nil
}

// noteEventTime sets l.eventMillis from the last row of rec.
func (l *lane) noteEventTime(rec arrow.RecordBatch) {
	plan, n := cmp.Or(l.transformer.windows.plans()...), rec.NumRows()
	if plan == nil || !plan.Timed() || n == 0 || !rec.Schema().HasField(plan.Clock().Column()) {
		return
	}
	last := rec.NewSlice(n-1, n)
	defer last.Release()
	for _, at := range plan.Clock().Times(nil, last) {
		l.eventMillis = max(0, at)
	}
}

// awaitLabels blocks until the join has decided the first rows of l.held, and moves the undecided rows to l.rest.
func (l *lane) awaitLabels(ctx context.Context) (out joinResult, err error) {
	all := *l.held
	if l.joiner == nil || all.Rows.NumRows() == 0 {
		return out, nil
	}
	if out, err = l.joiner.awaitJoinResult(ctx, l.p, all); err != nil {
		return out, err
	}
	n := len(out.verdicts)
	if l.joiner.bounded && l.remainder == nil && slices.ContainsFunc(out.verdicts, func(v join.EventVerdict) bool { return v != join.Write }) {
		r, err := l.joiner.findTailTooRecentToLabel(ctx, l.p, all.Range.First, l.q.rec.Reads.End[l.p], l.transformer.where.Excluded)
		if err != nil {
			return out, err
		}
		l.remainder = r
	}
	for l.remainder != nil && n > 0 && all.Offset(n-1) >= l.remainder.from {
		n--
	}
	if n == 0 {
		return out, errSettled
	}
	l.holdOnlyFirstRows(n)
	return out, nil
}

// holdOnlyFirstRows moves all but the first n rows of l.held to l.rest.
func (l *lane) holdOnlyFirstRows(n int) {
	all := *l.held
	if n == int(all.Rows.NumRows()) {
		return
	}
	at := all.Offset(n)
	first, rest := all.Slice(tidemill.Range{First: all.Range.First, Next: at}), all.Slice(tidemill.Range{First: at, Next: all.Range.Next})
	all.Rows.Release()
	l.held, l.rest = &first, append(l.rest, rest)
}

// splitOutputForAppends splits the output rows by target partition, and then into parts that are small enough for one append.
func (l *lane) splitOutputForAppends(m transformedBatch) (parts []core.Part, err error) {
	targets := make([][]int, l.q.rec.Fills.Partitions)
	if l.q.dealer != nil {
		targets = l.q.dealer.PartitionRows(m.rows)
	} else {
		for i := range m.offsets {
			targets[l.defaultTargetPartition()] = append(targets[l.defaultTargetPartition()], i)
		}
	}
	for t, idx := range targets {
		if len(idx) == 0 {
			continue
		}
		some, err := rows.TakeByIndex(m.rows, idx, nil)
		if err != nil {
			return nil, err
		}
		at := 0
		for _, piece := range rows.Split(some, appendBytes) {
			part := core.Part{Target: t}
			labelled := make([]bool, piece.NumRows())
			for i := range labelled {
				_, unknown := slices.BinarySearch(m.unknown, m.offsets[idx[at]])
				labelled[i] = !unknown
				part.Offsets = append(part.Offsets, m.offsets[idx[at]])
				at++
			}
			l.parts, l.labelled, parts = append(l.parts, piece), append(l.labelled, labelled), append(parts, part)
			l.stamps = append(l.stamps, l.read.at(part.Offsets))
		}
		some.Release()
	}
	return parts, nil
}

// append appends the current part to the target. If another process appended first, it returns a Refused event with
// that process's last key.
func (l *lane) append(ctx context.Context) (core.Event, error) {
	part, do := l.parts[l.todo.Part], l.todo
	rest, err := l.rowsForTarget(ctx, part, do.Skip)
	if err != nil {
		return core.Event{}, err
	}
	defer rest.Release()
	key := source.Key{Prefix: l.q.rec.appendKeyPrefix(l.p), After: do.After, Number: do.Next}
	if target, ok := l.into.(source.Compactor); ok && rest.NumRows() == 1 {
		target.UseCompactMessages(ctx)
	}
	var write source.Write
	if stamps := l.stamps[do.Part]; stamps != nil {
		write = source.CopiedWrite(stamps[do.Skip:])
	}
	_, err = source.AppendWithWriteHeader(ctx, l.into, do.Target, rest, key.String(), write)
	if errors.Is(err, tidemill.ErrInvalid) && !rows.Same(rest.Schema(), l.q.schema) { // an integer column may have been widened to decimals
		if err = l.widenTargetColumns(ctx, rest.Schema()); err == nil {
			_, err = source.AppendWithWriteHeader(ctx, l.into, do.Target, rest, key.String(), write)
		}
	}
	switch {
	case err == nil:
		if l.moved != nil {
			var written int64
			for _, is := range l.labelled[do.Part][do.Skip:] {
				if is {
					written++
				}
			}
			l.moved(l, 0, written)
		}
		return core.Event{Kind: core.Appended}, nil
	case errors.Is(err, tidemill.ErrConflict), errors.Is(err, tidemill.ErrExists):
		n, lerr := l.lastAppendedOffset(ctx, do.Target)
		if lerr == nil && n == do.After { // no other process appended: the target's last key is not up to date yet
			return core.Event{}, fmt.Errorf("%w: %w", tidemill.ErrUnavailable, err)
		}
		return core.Event{Kind: core.Refused, Last: n}, lerr
	}
	return core.Event{}, err
}

// rowsForTarget returns a part without its first rows, with text and lists in the width that the target has. The caller releases the result.
func (l *lane) rowsForTarget(ctx context.Context, part arrow.RecordBatch, skip int) (arrow.RecordBatch, error) {
	if l.intoSchema == nil {
		info, err := l.into.Info(ctx)
		if err != nil {
			return nil, err
		}
		l.intoSchema = info.Schema
	}
	rest := part.NewSlice(int64(skip), part.NumRows())
	defer rest.Release()
	return rows.WithWidthsOf(l.intoSchema, rest)
}

// widenTargetColumns changes the types of the target's columns to those in schema, where these are wider.
func (l *lane) widenTargetColumns(ctx context.Context, schema *arrow.Schema) error {
	info, err := l.into.Info(ctx)
	if err != nil {
		return err
	}
	fields := info.Schema.Fields()
	for i, f := range fields {
		if at := schema.FieldIndices(f.Name); len(at) > 0 && rows.CanWiden(f.Type, schema.Field(at[0]).Type) {
			fields[i].Type = schema.Field(at[0]).Type
		}
	}
	return l.into.Evolve(ctx, arrow.NewSchema(fields, nil))
}

// releaseOutputRows releases the output rows of the current chunk.
func (l *lane) releaseOutputRows() {
	for _, part := range l.parts {
		part.Release()
	}
	l.parts, l.labelled, l.stamps = nil, nil, nil
}

// closeReader closes the source reader. The next fetch reopens it at the offset that the core requests.
func (l *lane) closeReader() {
	if l.reader != nil {
		l.reader.Close()
		l.reader = nil
	}
}

// close releases the lane's reader and all rows that it holds.
func (l *lane) close() {
	l.releaseOutputRows()
	l.closeReader()
	if l.held != nil {
		l.held.Rows.Release()
	}
	for _, b := range l.rest {
		b.Rows.Release()
	}
	for _, scorer := range l.scorers {
		scorer.laneEnded(l.p)
	}
	l.held, l.rest = nil, nil
}
