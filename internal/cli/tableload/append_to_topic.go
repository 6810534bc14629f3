package tableload

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// # Repeated runs of learn
//
// tidemill learn FILE must be safe to repeat. It stores the table in order, in a topic with one partition, under the same keys as produce.
//
// Rejected:
//   - Always shuffling. A model must cope with the real order of events, and shuffling flatters its metrics.
//
// Limits. Shuffling needs the table to fit into 2 GiB. A larger table is learned in its own order, with a note.

var errDiffers = errors.New("a row differs")

// Compare reports whether a topic holds this table's rows in order, or a prefix of them, and how many rows it holds. It
// returns 0 and true if the topic does not exist or is empty.
func (t *Table) Compare(ctx context.Context, stream source.Stream, name string) (have int64, same bool, err error) {
	topic, err := stream.Open(ctx, name)
	if errors.Is(err, tidemill.ErrNotFound) {
		return 0, true, nil
	}
	if err != nil {
		return 0, false, err
	}
	defer topic.Close()
	info, err := topic.Info(ctx)
	if err != nil {
		return 0, false, err
	}
	have = info.Next.Rows()
	switch {
	case info.Partitions != 1 || info.First.Rows() > 0 || have > t.rows:
		return 0, false, nil
	case rows.CheckTypesFitTopic(info.Schema, t.schema) != nil, !t.HasSameColumnTypes(info.Schema):
		return 0, false, nil
	case have < t.rows && rows.CheckSchemaFitsTopic(info.Schema, t.schema) != nil: // the topic would refuse the further rows
		return 0, false, nil
	case have == 0:
		return 0, true, nil
	}
	r, err := topic.Reader(ctx, 0, 0)
	if err != nil {
		return 0, false, err
	}
	defer r.Close()
	fit := rows.NewSchemaConverter(info.Schema, nil)
	err = t.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		rec, err := fit.Fit(rec)
		if err != nil {
			return errDiffers
		}
		defer rec.Release()
		for i := int64(0); i < rec.NumRows(); {
			if r.Position() >= have {
				return io.EOF
			}
			b, err := r.Next(ctx, int(min(rec.NumRows()-i, have-r.Position())))
			if err != nil {
				return err
			}
			n := b.Rows.NumRows()
			part := rec.NewSlice(i, i+n)
			equal := n == b.Range.Next-b.Range.First && array.RecordApproxEqual(part, b.Rows, array.WithNaNsEqual(true), array.WithAbsTolerance(0))
			part.Release()
			b.Rows.Release()
			if !equal {
				return errDiffers
			}
			i += n
		}
		return nil
	})
	switch {
	case errors.Is(err, errDiffers):
		return 0, false, nil
	case err != nil && !errors.Is(err, io.EOF):
		return 0, false, err
	}
	return have, true, nil
}

// HasSameColumnTypes reports whether the columns that the table shares with schema have the same types. Whole numbers and decimals count as the
// same, since further rows may turn one into the other, unless the configuration sets the column's type.
func (t *Table) HasSameColumnTypes(schema *arrow.Schema) bool {
	for _, f := range t.schema.Fields() {
		at := schema.FieldIndices(f.Name)
		if len(at) == 0 {
			continue
		}
		other := schema.Field(at[0]).Type
		if rows.TypeName(other) == rows.TypeName(f.Type) {
			continue
		}
		set := slices.ContainsFunc(t.cfg.Read.Columns, func(c file.ColumnType) bool { return c.Name == f.Name })
		if set || !rows.CanWiden(other, f.Type) && !rows.CanWiden(f.Type, other) {
			return false
		}
	}
	return true
}

// Put appends the table's rows to a topic, which it creates if necessary. The argument have is the number of leading
// rows to skip because the topic already holds them. After an interruption, call Compare and then Put again to resume.
func (t *Table) Put(ctx context.Context, stream source.Stream, name string, have int64, progress func(produce.Progress)) error {
	if have == t.rows {
		return nil
	}
	cfg := produce.Config{Topic: name, Partitions: 1, There: have, IsCompared: true, Progress: func(p produce.Progress) {
		if progress != nil {
			p.Skipped = 0
			progress(p)
		}
	}}
	if t.places == nil && len(t.copies) == 0 && (have == 0 || !t.skipsLines) { // append the files exactly as `tidemill produce` would, so that it later recognizes them
		cfg.Table, cfg.Read = t.parts, t.cfg.Read
		if len(t.parts.Parts) == 1 { // a single file keeps the columns that are not nullable
			cfg.Table = folder.New(t.parts.Parts)
		}
		cfg.Read.Types = map[string]arrow.DataType{}
		for _, c := range t.schema.Fields() {
			cfg.Read.Types[c.Name] = c.Type
		}
		_, err := produce.Run(ctx, stream, cfg)
		return err
	}
	r, w := io.Pipe()
	wrote := make(chan error, 1)
	go func() {
		err := t.writeArrowStream(ctx, w)
		_ = w.CloseWithError(err)
		wrote <- err
	}()
	cfg.Stdin, cfg.IsAtHand, cfg.ID, cfg.Read.Format = r, true, "learn", file.Arrow
	if len(t.parts.Parts) == 1 {
		cfg.As = &t.parts.Parts[0]
	}
	_, err := produce.Run(ctx, stream, cfg)
	_ = r.CloseWithError(errors.Join(err, io.ErrClosedPipe))
	if werr := <-wrote; err == nil && werr != nil && !errors.Is(werr, io.ErrClosedPipe) {
		err = werr
	}
	return err
}

func (t *Table) writeArrowStream(ctx context.Context, w io.Writer) error {
	out := ipc.NewWriter(w, ipc.WithSchema(t.schema))
	fit := rows.NewSchemaConverter(t.schema, nil)
	err := t.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		rec, err := fit.Fit(rec)
		if err != nil {
			return err
		}
		defer rec.Release()
		return out.Write(rec)
	})
	return errors.Join(err, out.Close())
}
