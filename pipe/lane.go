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
	"github.com/tidemill/tidemill/internal/join"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/rows"
	"github.com/tidemill/tidemill/pipe/core"
)

// Sizes of what a lane does at a time.
const (
	chunkRows   = 4096
	appendBytes = 512 << 10 // which every driver takes
)

// lane takes the rows of one partition of the source to where they belong. It belongs to one goroutine, which calls step until it is
// told of the end; each step carries out one effect of the core.
type lane struct {
	q          *query
	p          int
	from, into source.Topic
	hand       *hand
	chunk      int // most rows that are read at a time; 0: chunkRows
	core       *core.Core
	todo       core.Effect
	reader     source.Reader
	held       *tidemill.Batch     // read, and not made yet
	labels     settled             // of held, once the join has decided them
	rest       *tidemill.Batch     // read after it: rows whose labels are not settled
	later      *settler            // nil: no label comes later
	parts      []arrow.RecordBatch // of the chunk that is being appended
	versions   map[string]int64    // that scored it
	none       map[string]int64    // values of it that are no numbers, by column; nil: they were told
	leftOut    map[string]int64    // rows of it that are not written, by reason; likewise
	remainder  *remainder          // where a pipe with an end and with labels stops; nil until a row cannot be written
	appended   time.Time           // to the source: its newest row

	moved func(l *lane, read, written int64) // is told how many rows are where they belong, and were written; may be nil
}

// begin finds out where the partition stands, whose first row is at an offset. noted was read from the record before: then no key that
// it rests on is missing here. It returns how many rows are gone that were not read.
func (l *lane) begin(ctx context.Context, first, noted, end int64) (gone int64, err error) {
	cfg := core.Config{Noted: noted, End: end}
	if o := l.q.spec.Stream.Offsets; l.p < len(o) {
		cfg.Begin = o[l.p]
	}
	cfg.Last = slices.Repeat([]int64{core.Never}, l.q.rec.Fills.Partitions)
	for t := range cfg.Last {
		if l.q.deal != nil || t == l.target() {
			if cfg.Last[t], err = l.last(ctx, t); err != nil {
				return 0, err
			}
		}
	}
	l.core = core.New(cfg)
	if gone = first - l.core.Position(); gone > 0 {
		cfg.Begin = first
		l.core = core.New(cfg)
	}
	if l.later != nil && l.core.Position() > 0 {
		l.later.resume()
	}
	l.todo, err = l.core.Step(core.Event{Kind: core.Begun})
	return max(0, gone), err
}

// target is where all rows go that are not dealt by a key.
func (l *lane) target() int { return l.p % l.q.rec.Fills.Partitions }

// last returns the number of the last key in a partition of the target, 0 where there is none.
func (l *lane) last(ctx context.Context, target int) (int64, error) {
	key, err := l.into.LastKey(ctx, target, l.q.rec.prefix(l.p))
	if err != nil || key == "" {
		return 0, err
	}
	_, n, err := source.ParseKey(key)
	return n, err
}

// step does what is to be done next, and reports whether that was all. It waits for rows where there are none. After an error it may be
// called again, whatever has happened meanwhile.
func (l *lane) step(ctx context.Context) (over bool, err error) {
	ev := core.Event{}
	switch l.todo.Kind {
	case core.End:
		return true, nil
	case core.Fetch:
		ev, err = l.fetch(ctx)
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
		l.drop()
	}
	if now := l.core.Position(); l.moved != nil && now != was {
		l.moved(l, now-was, 0)
	}
	return l.todo.Kind == core.End, nil
}

// fetch reads rows, and makes of them what is to be appended.
func (l *lane) fetch(ctx context.Context) (core.Event, error) {
	if l.held == nil && l.rest != nil {
		l.held, l.rest = l.rest, nil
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
			l.hangUp()
			return core.Event{}, err
		}
		if end := l.todo.From + l.todo.Most; l.todo.Most > 0 && b.Range.Next > end { // where offsets have gaps
			part := b.Slice(tidemill.Range{First: b.Range.First, Next: end})
			b.Rows.Release()
			b = part
		}
		l.held = &b
	}
	if l.labels.verdicts == nil { // else the step is being repeated
		labels, err := l.wait(ctx)
		if err != nil {
			return core.Event{}, err
		}
		l.labels = labels
	}
	m, err := l.hand.make(ctx, *l.held, l.labels)
	if err != nil {
		return core.Event{}, err
	}
	ev := core.Event{Kind: core.Read, Range: l.held.Range}
	if m.rows != nil {
		defer m.rows.Release()
		if ev.Parts, err = l.deal(m); err != nil {
			l.drop()
			return core.Event{}, err
		}
	}
	l.held.Rows.Release()
	l.labels = settled{}
	l.held, l.versions, l.none, l.leftOut, l.appended = nil, m.versions, m.none, m.leftOut, l.held.Appended
	return ev, nil
}

// wait returns once the join has decided the first rows that were read, and puts the others aside.
func (l *lane) wait(ctx context.Context) (out settled, err error) {
	all := *l.held
	if l.later == nil || all.Rows.NumRows() == 0 {
		return out, nil
	}
	if out, err = l.later.settle(ctx, l.p, all); err != nil {
		return out, err
	}
	n := len(out.verdicts)
	if l.later.bounded && l.remainder == nil && slices.ContainsFunc(out.verdicts, func(v join.Verdict) bool { return v != join.Write }) {
		r, err := l.later.remainder(ctx, l.p, all.Range.First, l.q.rec.Reads.End[l.p], l.hand.where.Excluded)
		if err != nil {
			return out, err
		}
		l.remainder = r
	}
	for l.remainder != nil && n > 0 && all.Offset(n-1) >= l.remainder.from {
		n--
	}
	switch n {
	case 0:
		return out, errSettled
	case int(all.Rows.NumRows()):
		return out, nil
	}
	at := all.Offset(n)
	first, rest := all.Slice(tidemill.Range{First: all.Range.First, Next: at}), all.Slice(tidemill.Range{First: at, Next: all.Range.Next})
	all.Rows.Release()
	l.held, l.rest = &first, &rest
	return out, nil
}

// deal cuts rows into what is appended together.
func (l *lane) deal(m made) (parts []core.Part, err error) {
	targets := make([][]int, l.q.rec.Fills.Partitions)
	if l.q.deal != nil {
		targets = l.q.deal.Deal(m.rows)
	} else {
		for i := range m.offsets {
			targets[l.target()] = append(targets[l.target()], i)
		}
	}
	for t, idx := range targets {
		if len(idx) == 0 {
			continue
		}
		some, err := rows.Take(m.rows, idx, nil)
		if err != nil {
			return nil, err
		}
		at := 0
		for _, piece := range rows.Split(some, appendBytes) {
			part := core.Part{Target: t}
			for range piece.NumRows() {
				part.Offsets = append(part.Offsets, m.offsets[idx[at]])
				at++
			}
			l.parts, parts = append(l.parts, piece), append(parts, part)
		}
		some.Release()
	}
	return parts, nil
}

// append adds rows to the target. Where another process was quicker it learns how far that one is.
func (l *lane) append(ctx context.Context) (core.Event, error) {
	part, do := l.parts[l.todo.Part], l.todo
	rest := part.NewSlice(int64(do.Skip), part.NumRows())
	defer rest.Release()
	key := source.Key{Prefix: l.q.rec.prefix(l.p), After: do.After, Number: do.Next}
	_, err := l.into.Append(ctx, do.Target, rest, key.String())
	if errors.Is(err, tidemill.ErrInvalid) && !rows.Same(rest.Schema(), l.q.schema) { // a column takes decimals by now
		if err = l.widen(ctx, rest.Schema()); err == nil {
			_, err = l.into.Append(ctx, do.Target, rest, key.String())
		}
	}
	switch {
	case err == nil:
		if l.moved != nil {
			l.moved(l, 0, rest.NumRows())
		}
		return core.Event{Kind: core.Appended}, nil
	case errors.Is(err, tidemill.ErrConflict), errors.Is(err, tidemill.ErrExists):
		n, lerr := l.last(ctx, do.Target)
		if lerr == nil && n == do.After { // no process was quicker: the target has yet to say what it knows
			return core.Event{}, fmt.Errorf("%w: %w", tidemill.ErrUnavailable, err)
		}
		return core.Event{Kind: core.Refused, Last: n}, lerr
	}
	return core.Event{}, err
}

// widen gives the target's columns the types of a schema where these are wider.
func (l *lane) widen(ctx context.Context, schema *arrow.Schema) error {
	info, err := l.into.Info(ctx)
	if err != nil {
		return err
	}
	fields := info.Schema.Fields()
	for i, f := range fields {
		if at := schema.FieldIndices(f.Name); len(at) > 0 && rows.Widens(f.Type, schema.Field(at[0]).Type) {
			fields[i].Type = schema.Field(at[0]).Type
		}
	}
	return l.into.Evolve(ctx, arrow.NewSchema(fields, nil))
}

// drop lets go the rows of a chunk that is where it belongs.
func (l *lane) drop() {
	for _, part := range l.parts {
		part.Release()
	}
	l.parts = nil
}

// hangUp ends reading, which begins again where the core says.
func (l *lane) hangUp() {
	if l.reader != nil {
		l.reader.Close()
		l.reader = nil
	}
}

// close lets go of everything.
func (l *lane) close() {
	l.drop()
	l.hangUp()
	for _, b := range []*tidemill.Batch{l.held, l.rest} {
		if b != nil {
			b.Rows.Release()
		}
	}
	l.held, l.rest = nil, nil
}
