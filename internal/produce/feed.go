package produce

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source"
	"github.com/tidemill/tidemill/internal/source/file"
)

// Feed adds the rows of one input as somebody brings them, in order: what Run does with a file. It belongs to one goroutine.
type Feed struct {
	r          *runner
	id, former string
	begun      bool
	first      int64 // of the next row, among all of the input
}

// NewFeed returns a feed into cfg.Topic; of cfg it also takes partitions, key column and limits. id is what the input is known again
// by, the prefix of its append keys: a feed of the same id and rows goes on where another one ended, and former is a second id that it
// may have been begun under. Without an id the rows are events, which are added whatever is there. Close it.
func NewFeed(stream source.Stream, cfg Config, id, former string) (*Feed, error) {
	// A key has a slash, a number, the one that it follows, and how many partitions there were.
	const longest = source.MaxKeyLength - 100
	for _, s := range []string{id, former} {
		if len(s) > longest || strings.ContainsAny(s, "\x00\r\n") {
			return nil, tidemill.Invalid("the ID is too long or spans lines", "use up to 512 bytes in one line")
		}
	}
	if err := cfg.prepare(); err != nil {
		return nil, err
	}
	r := &runner{cfg: cfg, stream: stream, res: &Result{Topic: cfg.Topic}, in: &input{name: "the input"}, events: id == ""}
	return &Feed{r: r, id: id, former: former}, nil
}

// Close lets the topic go.
func (f *Feed) Close() {
	if f.r.topic != nil {
		f.r.topic.Close()
	}
}

// Result says what was added so far.
func (f *Feed) Result() Result { return *f.r.res }

// Begin makes the topic, or adds the columns that it lacks of schema, which that of the next rows is.
func (f *Feed) Begin(ctx context.Context, schema *arrow.Schema) error {
	r := f.r
	if _, err := newDealer(schema, 1, r.cfg.KeyColumn); err != nil { // before the topic is created or changed
		return err
	}
	if !f.begun {
		if err := r.lookUp(ctx); err != nil {
			return err
		}
	}
	if err := r.prepare(ctx, schema); err != nil || f.begun {
		return err
	}
	if f.id == "" {
		r.from = make([]mark, r.info.Partitions)
		f.first = rand.Int64N(int64(r.info.Partitions))
	} else if err := f.find(ctx); err != nil {
		return err
	}
	r.at, f.begun = slices.Clone(r.from), true
	return nil
}

// find learns how far the input is there.
func (f *Feed) find(ctx context.Context) error {
	r := f.r
	if f.former != "" {
		if begun, err := r.resume(ctx, f.former); begun || err != nil {
			return err
		}
	}
	begun, err := r.resume(ctx, f.id)
	if begun || err != nil {
		return err
	}
	// Texts are compared record by record, which these rows are not.
	if name, ok := strings.CutSuffix(f.id, "/0"); ok {
		if begun, err = r.resume(ctx, f.id+":rows"); err != nil {
			return err
		}
		if begun {
			return tidemill.Invalid("id %q is that of a text which `tidemill produce` has begun to add to topic %q", "go on with that command, or give another id", name, r.cfg.Topic)
		}
	}
	_, err = r.resume(ctx, f.id)
	return err
}

// Put adds rows; Begin was given their schema. They form one source.Write, and are durable when Put returns.
func (f *Feed) Put(ctx context.Context, rec arrow.RecordBatch) error {
	r := f.r
	deal, err := newDealer(rec.Schema(), len(r.from), r.cfg.KeyColumn)
	if err != nil {
		return err
	}
	c := file.Chunk{First: f.first, Rows: rec}
	f.first += rec.NumRows()
	return r.put(ctx, deal, c)
}
