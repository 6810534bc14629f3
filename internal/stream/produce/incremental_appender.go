package produce

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

// An IncrementalAppender appends the rows of one input as the caller supplies them, in order, just as Run does for a file. It is not
// safe for concurrent use.
type IncrementalAppender struct {
	r          *runner
	id, former string
	begun      bool
	first      int64 // index of the next row within the whole input
}

// NewIncrementalAppender returns a feed into cfg.Topic. It also uses the partitions, key column and limits of cfg. The caller closes
// the feed.
//
// id identifies the input and is the prefix of the idempotency keys of its appends. A Feed with the same id and rows
// resumes where an earlier one ended. The argument former is a second id under which the input may have been begun.
// Without an id the rows are treated as new events, and are always appended.
func NewIncrementalAppender(stream source.Stream, cfg Config, id, former string) (*IncrementalAppender, error) {
	// Reserve space for the rest of an append key: a slash, its number, the previous number, and the partition count.
	const longest = source.MaxKeyLength - 100
	for _, s := range []string{id, former} {
		if len(s) > longest || strings.ContainsAny(s, "\x00\r\n") {
			return nil, tidemill.Invalid("the ID is too long or spans lines", "use up to 512 bytes in one line")
		}
	}
	if err := cfg.checkAndSetDefaults(); err != nil {
		return nil, err
	}
	r := &runner{cfg: cfg, stream: stream, res: &Result{Topic: cfg.Topic}, in: &input{name: "the input"}, events: id == ""}
	return &IncrementalAppender{r: r, id: id, former: former}, nil
}

// Close closes the topic.
func (f *IncrementalAppender) Close() { f.r.closeTopic() }

// Result returns the counts of rows and appends so far.
func (f *IncrementalAppender) Result() Result { return *f.r.res }

// Begin announces the schema of the next rows. It creates the topic, or adds the columns that the topic lacks.
func (f *IncrementalAppender) Begin(ctx context.Context, schema *arrow.Schema) error {
	r := f.r
	if _, err := newPartitioner(schema, 1, r.cfg.KeyColumn); err != nil { // validate the key column before the topic is created or changed
		return err
	}
	if !f.begun {
		if err := r.openTopicIfExists(ctx); err != nil {
			return err
		}
	}
	if err := r.ensureTopic(ctx, schema); err != nil || f.begun {
		return err
	}
	if f.id == "" {
		r.from = make([]progressMark, r.info.Partitions)
		f.first = rand.Int64N(int64(r.info.Partitions))
	} else if err := f.findResumePoint(ctx); err != nil {
		return err
	}
	r.at, f.begun = slices.Clone(r.from), true
	return nil
}

// findResumePoint determines how much of the input the topic already holds.
func (f *IncrementalAppender) findResumePoint(ctx context.Context) error {
	r := f.r
	if f.former != "" {
		if begun, err := r.findStoredProgress(ctx, f.former); begun || err != nil {
			return err
		}
	}
	begun, err := r.findStoredProgress(ctx, f.id)
	if begun || err != nil {
		return err
	}
	// The append keys of a text input, such as a CSV file, contain checksums of its records. A Feed has no such
	// checksums, so it cannot resume a text input.
	if name, ok := strings.CutSuffix(f.id, "/0"); ok {
		if begun, err = r.findStoredProgress(ctx, f.id+":rows"); err != nil {
			return err
		}
		if begun {
			return tidemill.Invalid("id %q belongs to a text input that `tidemill produce` has begun to add to topic %q", "resume with that command, or give another id", name, r.cfg.Topic)
		}
	}
	_, err = r.findStoredProgress(ctx, f.id)
	return err
}

// Put appends rows, whose schema must have been passed to Begin. They form one source.Write, and are durable when Put
// returns.
func (f *IncrementalAppender) Put(ctx context.Context, rec arrow.RecordBatch) error {
	r := f.r
	deal, err := newPartitioner(rec.Schema(), len(r.from), r.cfg.KeyColumn)
	if err != nil {
		return err
	}
	c := file.Chunk{First: f.first, Rows: rec}
	f.first += rec.NumRows()
	return r.appendMissingRows(ctx, deal, c)
}
