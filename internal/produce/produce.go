package produce

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// Run produces cfg's input into its topic and returns when every row is durable, or at the
// first error; the Result tells what was done either way. Rows of one append belong to one
// partition, and a partition has them in the order of the input.
//
// The topic is made when there is none, with the input's schema; columns that an existing
// one lacks are added to it. A column of another type is refused by name. Where text leaves
// a column's type open, the topic's own decides.
func Run(ctx context.Context, stream source.Stream, cfg Config) (Result, error) {
	res := Result{Topic: cfg.Topic}
	if err := cfg.validate(); err != nil {
		return res, err
	}
	r := &runner{cfg: cfg, stream: stream, res: &res, began: time.Now(), there: cfg.There}
	n := max(1, len(cfg.Files))
	for i := range n {
		if err := r.file(ctx, i); err != nil {
			return res, err
		}
	}
	return res, nil
}

// runner is a Run under way.
type runner struct {
	cfg    Config
	stream source.Stream
	topic  source.Topic
	info   source.Info
	res    *Result
	began  time.Time
	events bool // the input has no identity, so its rows are appended without keys

	in    *input
	there int64  // rows that the topic begins with, of this file and the next ones
	sums  bool   // keys have sums
	seen  int64  // rows that were read
	from  []mark // per partition that rows are dealt to, the first input row that was not there when the run began
	at    []mark // likewise, the first that is not there as far as is known now: the number of the last key
}

// patience is how long the first rows of a pipe wait for others that tell more of their types.
const patience = 300 * time.Millisecond

// file produces the i-th input.
func (r *runner) file(ctx context.Context, i int) (err error) {
	if r.in, err = open(&r.cfg, i); err != nil {
		return err
	}
	defer r.in.close()
	if err := r.lookUp(ctx); err != nil {
		return err
	}
	opts := r.cfg.Read
	opts.Format = r.in.format
	if r.in.pipe {
		opts.Wait = patience
	}
	if r.topic != nil && opts.Schema == nil {
		opts.Types = typesOf(r.info.Schema, opts.Types)
	}
	if r.cfg.DeadLetter != nil {
		opts.Bad = r.bad
	}
	opts.Sums, opts.Empty = true, true
	opts.Widen, opts.Key = opts.Schema == nil && len(r.cfg.Read.Types) == 0, r.cfg.KeyColumn
	rs, err := file.OpenRows(r.in.name, r.in.r, opts)
	if err != nil {
		return err
	}
	defer rs.Close()
	for _, d := range file.Describe(rs).Warnings {
		if r.cfg.Warn != nil {
			r.cfg.Warn(r.in.name, d)
		}
	}
	if file.Empty(rs) {
		return nil
	}
	r.in.settle(&r.cfg, rs)
	if _, err := newDealer(rs.Schema(), 1, r.cfg.KeyColumn); err != nil { // before the topic is created
		return err
	}
	// An existing topic is changed only once the input is known not to be refused as another one under the same ID.
	prepared := r.topic == nil
	if prepared {
		if err := r.prepare(ctx, rs.Schema()); err != nil {
			return err
		}
	}
	if err := r.find(ctx, rs, opts); err != nil {
		return err
	}
	r.at, r.seen = slices.Clone(r.from), 0
	if len(r.from) == 1 && r.from[0].row < r.there {
		r.from[0], r.at[0].row = mark{row: r.there, number: -1}, r.there
	}
	defer func() { r.there = max(0, r.there-r.seen) }()
	schema := rs.Schema()
	deal, err := newDealer(schema, len(r.from), r.cfg.KeyColumn)
	if err != nil {
		return err
	}
	for {
		c, err := rs.Next(r.chunk())
		if err == nil && c.Rows.Schema() != schema && !rows.Same(c.Rows.Schema(), schema) {
			schema, prepared = c.Rows.Schema(), false
			if deal, err = newDealer(schema, len(r.from), r.cfg.KeyColumn); err != nil {
				c.Rows.Release()
				return err
			}
		}
		if err == io.EOF {
			r.progress()
			if err = r.ended(); err == nil && !prepared {
				err = r.prepare(ctx, schema)
			}
			return err
		}
		if err != nil {
			return err
		}
		if err = r.same(c); err == nil {
			err = r.sameKey(deal, c)
		}
		if err == nil && !prepared && slices.ContainsFunc(r.from, func(m mark) bool { return m.row < r.seen }) {
			prepared, err = true, r.prepare(ctx, schema)
		}
		if err == nil {
			err = file.Within(r.in.name, c, rows.MaxAppend, func(c file.Chunk) error { return r.put(ctx, deal, c) }, r.large)
		}
		c.Rows.Release()
		if err != nil {
			return err
		}
		r.progress()
	}
}

// lookUp opens the topic if there is one.
func (r *runner) lookUp(ctx context.Context) error {
	if r.topic == nil {
		t, err := patient(ctx, r, func(ctx context.Context) (source.Topic, error) { return r.stream.Open(ctx, r.cfg.Topic) })
		if errors.Is(err, tidemill.ErrNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		r.topic = t
	}
	return r.learn(ctx)
}

func (r *runner) learn(ctx context.Context) (err error) {
	if r.info, err = patient(ctx, r, r.topic.Info); err != nil {
		return err
	}
	if err := source.CheckExisting(r.cfg.Topic, r.info.Partitions, r.cfg.Partitions); err != nil {
		return err
	}
	for len(r.res.Next) < r.info.Partitions { // the topic may have grown since the last look
		r.res.Next = append(r.res.Next, 0)
	}
	return nil
}

func typesOf(schema *arrow.Schema, given map[string]arrow.DataType) map[string]arrow.DataType {
	types := make(map[string]arrow.DataType, schema.NumFields())
	for _, f := range schema.Fields() {
		types[f.Name] = f.Type
	}
	maps.Copy(types, given)
	return types
}

// prepare makes the topic or adds what it lacks of schema.
func (r *runner) prepare(ctx context.Context, schema *arrow.Schema) error {
	if r.topic == nil {
		t, err := patient(ctx, r, func(ctx context.Context) (source.Topic, error) {
			return r.stream.Create(ctx, r.cfg.Topic, r.cfg.Partitions, schema)
		})
		if err != nil {
			return err
		}
		r.topic = t
		if err := r.learn(ctx); err != nil {
			return err
		}
	}
	// Another producer may add columns at the same time; then look again.
	const tries = 5
	for try := 1; ; try++ {
		fields, wider := append([]arrow.Field(nil), r.info.Schema.Fields()...), false
		for _, f := range schema.Fields() {
			at := r.info.Schema.FieldIndices(f.Name)
			switch {
			case len(at) == 0:
				f.Nullable = true
				fields = append(fields, f)
			case f.Name != r.cfg.KeyColumn && rows.Widens(fields[at[0]].Type, f.Type):
				if err := r.keeps(ctx, f.Name); err != nil {
					return err
				}
				fields[at[0]].Type, wider = f.Type, true
			}
		}
		want := arrow.NewSchema(fields, nil)
		if err := rows.Compatible(want, schema); err != nil {
			return fmt.Errorf("topic %q, %s: %w", r.cfg.Topic, r.in.name, err)
		}
		if len(fields) == r.info.Schema.NumFields() && !wider {
			return nil
		}
		err := r.topic.Evolve(ctx, want)
		if err != nil && (try == tries || !errors.Is(err, tidemill.ErrInvalid) && !errors.Is(err, tidemill.ErrConflict)) {
			return err
		}
		if err := r.learn(ctx); err != nil {
			return err
		}
	}
}

// resume asks each partition how far the input of a prefix is there, and reports whether it is at all. An input that was
// begun before the topic grew goes on over as many partitions as it was begun with: which partition a row
// belongs to must not change between two runs. The number is part of the keys of inputs that
// are begun after the topic has grown.
func (r *runner) resume(ctx context.Context, prefix string) (begun bool, err error) {
	sizes := append(slices.Clone(r.info.Former), r.info.Partitions)
	for i := len(sizes) - 1; i >= 0; i-- {
		r.in.prefix = prefix
		if i > 0 {
			r.in.prefix = fmt.Sprintf("%s:of=%d", prefix, sizes[i])
		}
		begun, err := r.begun(ctx, sizes[i])
		if begun || err != nil {
			return begun, err
		}
	}
	// New here: over all partitions.
	r.from = make([]mark, r.info.Partitions)
	r.in.prefix = prefix
	if len(sizes) > 1 {
		r.in.prefix = fmt.Sprintf("%s:of=%d", prefix, r.info.Partitions)
	}
	return false, nil
}

// begun reads how far the input is in each of n partitions, and reports whether it is at all.
func (r *runner) begun(ctx context.Context, n int) (begun bool, err error) {
	r.from = make([]mark, n)
	for p := range r.from {
		if r.from[p], err = r.last(ctx, p); err != nil {
			return false, err
		}
		begun = begun || r.from[p].row > 0
	}
	return begun, nil
}

// last returns the last key under the input's prefix in partition p; the zero mark: there is none.
func (r *runner) last(ctx context.Context, p int) (mark, error) {
	key, err := patient(ctx, r, func(ctx context.Context) (string, error) { return r.topic.LastKey(ctx, p, r.in.prefix) })
	if err != nil || key == "" {
		return mark{}, err
	}
	_, n, err := source.ParseKey(key)
	return r.markOf(n), err
}

// chunk is how many rows to read for the next appends.
func (r *runner) chunk() int {
	n := r.cfg.BatchRows * r.info.Partitions
	if r.cfg.Rate > 0 {
		n = min(n, max(1, int(r.cfg.Rate*r.cfg.Flush.Seconds())))
	}
	return n
}

// bounded calls f, a request to the stream, with the limits of Config.Timeout and Config.Waiting.
func bounded[T any](ctx context.Context, timeout time.Duration, waiting func(), f func(context.Context) (T, error)) (T, error) {
	if waiting != nil {
		const notice = 3 * time.Second
		defer time.AfterFunc(notice, waiting).Stop()
	}
	if timeout == 0 {
		return f(ctx)
	}
	within, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	got, err := f(within)
	if err != nil && within.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("the stream has not answered for %v: %w", timeout, tidemill.ErrUnavailable)
	}
	return got, err
}

// patient is bounded for questions, which a stream gives up sooner than an append: it may only be restarted, and they are asked again.
func patient[T any](ctx context.Context, r *runner, f func(context.Context) (T, error)) (T, error) {
	return bounded(ctx, r.cfg.Timeout, r.cfg.Waiting, func(ctx context.Context) (T, error) {
		for {
			got, err := f(ctx)
			if r.cfg.Timeout == 0 || ctx.Err() != nil || !errors.Is(err, tidemill.ErrUnavailable) {
				return got, err
			}
			retry.Sleep(ctx, 200*time.Millisecond)
		}
	})
}

// pace waits until n more rows are due.
func (r *runner) pace(ctx context.Context, n int64) error {
	if r.cfg.Rate <= 0 {
		return ctx.Err()
	}
	due := r.began.Add(time.Duration(float64(r.res.Rows+n) / r.cfg.Rate * float64(time.Second)))
	t := time.NewTimer(time.Until(due))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// large puts a row aside that no append has room for, or refuses it.
func (r *runner) large(b file.BadRow) error {
	if r.cfg.DeadLetter == nil {
		return b.Err
	}
	return r.bad(b)
}

// bad writes a malformed row to the dead letters, unless an earlier run got past it: then
// that run has written it.
func (r *runner) bad(b file.BadRow) error {
	r.res.Bad++
	for _, from := range r.from {
		if b.Index < from.row {
			return nil
		}
	}
	line, err := json.Marshal(struct {
		File   string `json:"file"`
		Line   int    `json:"line"`
		Column int    `json:"column,omitempty"`
		Row    int64  `json:"row"`
		Error  string `json:"error"`
		Raw    string `json:"raw"`
	}{r.in.name, b.Err.Place.Line, b.Err.Place.Column, b.Index, b.Err.What, string(b.Raw)})
	if err != nil {
		return fmt.Errorf("write a dead letter: %w", err)
	}
	if _, err := r.cfg.DeadLetter.Write(append(line, '\n')); err != nil {
		return fmt.Errorf("write a dead letter: %w", err)
	}
	return nil
}

func (r *runner) progress() {
	if r.cfg.Progress == nil {
		return
	}
	p := Progress{Rows: r.res.Rows, Skipped: r.res.Skipped, Bad: r.res.Bad, Size: r.in.size}
	if r.cfg.Stdin == nil {
		p.File = r.in.name
	}
	if r.in.read != nil {
		p.Read = *r.in.read
	}
	r.cfg.Progress(p)
}
