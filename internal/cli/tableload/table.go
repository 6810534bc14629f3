package tableload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
)

const (
	chunkRows  = 4096
	sampleRows = 1000
	// inferRows is the number of rows from which column types are inferred.
	inferRows = 100_000
	// maxShuffled is the size in bytes of the largest table that is reordered, which requires all rows in memory.
	maxShuffled = 2 << 30
)

// Config holds the settings for reading a table.
type Config struct {
	Files []string
	Read  file.Options
	Label string // "" if the table has no label
	Task  string // type of the label; "" infers it from the values
	Seed  uint64 // seed for shuffling the rows
	// KeepOrder keeps the files' order even if it seems to reveal the label.
	KeepOrder bool
	// InTime sorts rows that are not in time order, such as those of one series after another.
	InTime bool
	// Delay is the label delay in event time, or 0. With a delay, names of periods such as 2024-01 can stand for the time.
	Delay time.Duration
	// Progress, if set, is called with the number of rows read so far.
	Progress func(rows int64)
}

// A Table describes the rows of one or more files, which Open has scanned.
type Table struct {
	cfg       Config
	schema    *arrow.Schema
	rows      int64
	labels    *autospec.Labels
	sample    []arrow.RecordBatch
	reordered arrow.RecordBatch // all rows in their new order; nil if the order is kept and the files are read again
	places    []int             // for each reordered row, its index in the files

	order      *autospec.SortDetector
	skipsLines bool // whether a log has lines that do not parse
	byPeriod   bool // whether Order.Time holds names of periods

	// Order is the result of checking the files' row order. If that order should not be kept, the rows are sorted by
	// their time column, or else shuffled, which sets Shuffled. TooLarge is set if the table is too large to reorder.
	Order              autospec.RowReorderDecision
	Shuffled, TooLarge bool
	// Counting lists the columns of a reordered table that increase with every row. They would reveal a row's original
	// position.
	Counting []string
	// Warnings lists the ambiguous choices made while reading, each prefixed with its file's name. A warning that
	// applies to several files is listed only for the first.
	Warnings []string
}

// Schema returns the union of the columns of all files. Every column is nullable.
func (t *Table) Schema() *arrow.Schema { return t.schema }

// Rows returns the number of rows in the table.
func (t *Table) Rows() int64 { return t.rows }

// Check completes the label spec from the label's values. If no model can learn these values, it returns an error that
// wraps tidemill.ErrInvalid.
func (t *Table) Check(label *tidemill.LabelSpec) error {
	with, _ := t.labels.Rows()
	switch {
	case with == 0:
		return tidemill.Invalid("no row has a value in column %q", "name another label", label.Column)
	case t.labels.Values() == 1:
		return tidemill.Invalid("every row has the same label in column %q, so there is nothing to tell apart", "give rows with other labels too, or name another column", label.Column)
	}
	_, _, err := autospec.InferTask(label, t.schema.Field(t.schema.FieldIndices(label.Column)[0]), t.labels)
	return err
}

// Close frees the table.
func (t *Table) Close() {
	t.release()
	t.cfg.Read.Spool.Close()
}

// release frees the rows that the table holds in memory.
func (t *Table) release() {
	for _, r := range t.sample {
		r.Release()
	}
	if t.reordered != nil {
		t.reordered.Release()
	}
	t.sample, t.reordered = nil, nil
}

// Open reads all files once. Later passes read their parsed rows from a temporary file; see file.ParsedRowSpool.
// The caller closes the table.
func Open(ctx context.Context, cfg Config) (*Table, error) {
	t := &Table{cfg: cfg, labels: autospec.NewLabelCounts(cfg.Label), order: autospec.NewSortDetector(cfg.Label)}
	t.cfg.Read.Spool = new(file.ParsedRowSpool)
	if t.cfg.Read.InferRows == 0 {
		t.cfg.Read.InferRows = inferRows
	}
	size := 0
	take := func(schema *arrow.Schema, rec arrow.RecordBatch) error {
		if cfg.Label != "" {
			if !schema.HasField(cfg.Label) {
				return t.unknownColumnError(schema, cfg.Label)
			}
			t.labels.Add(rec)
		}
		t.order.Add(rec)
		if t.rows < sampleRows {
			t.sample = append(t.sample, rec.NewSlice(0, min(rec.NumRows(), sampleRows-t.rows)))
		}
		t.rows += rec.NumRows()
		size += rows.Size(rec)
		if cfg.Progress != nil {
			cfg.Progress(t.rows)
		}
		return nil
	}
	err := t.forEachBatch(ctx, nil, take)
	// later rows need wider types, so read again from the beginning
	for wider := (*needsFloatColumnsError)(nil); errors.As(err, &wider); err = t.forEachBatch(ctx, nil, take) {
		t.release()
		t.cfg.Read.Types = maps.Clone(t.cfg.Read.Types)
		if t.cfg.Read.Types == nil {
			t.cfg.Read.Types = map[string]arrow.DataType{}
		}
		maps.Copy(t.cfg.Read.Types, wider.types)
		t.schema, t.rows, t.labels, t.order, size = nil, 0, autospec.NewLabelCounts(cfg.Label), autospec.NewSortDetector(cfg.Label), 0
	}
	if err == nil && t.rows == 0 {
		err = &tidemill.InputError{Place: tidemill.Place{File: cfg.Files[0]}, What: "there are no rows", Remedy: "give a file with a row for each example"}
	}
	if err == nil && !cfg.KeepOrder {
		if cfg.Label != "" {
			t.Order = t.order.DecideRowReorder(t.labels, t.labelType())
		}
		if cfg.InTime && t.Order.Time == "" {
			t.Order = cmp.Or(t.order.DecideRowReorderByTime(), t.Order)
		}
		job := &tidemill.Spec{Label: tidemill.LabelSpec{Column: cfg.Label, Delay: tidemill.Delay{Time: cfg.Delay}}}
		periods, named := autospec.FindPeriodColumn(job, t.schema, t.sample)
		if named {
			t.Order, t.byPeriod = t.order.DecideRowReorderByPeriod(periods.Name), true
		}
		if t.Order.By != "" {
			if t.TooLarge = size > maxShuffled; !t.TooLarge {
				err = t.sortOrShuffle(ctx)
			}
		}
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// CheckColumnExists returns an error if name is not a column of the table.
func (t *Table) CheckColumnExists(name string) error {
	if t.schema.HasField(name) {
		return nil
	}
	return t.unknownColumnError(t.schema, name)
}

func (t *Table) unknownColumnError(schema *arrow.Schema, name string) error {
	var names []string
	for _, f := range schema.Fields() {
		names = append(names, f.Name)
	}
	remedy := fmt.Sprintf("its columns are %s", formatNameList(names))
	if near := tidemill.Nearest(name, names); near != "" {
		remedy = fmt.Sprintf("did you mean %q?", near)
	}
	return &tidemill.InputError{Place: tidemill.Place{File: t.cfg.Files[0]}, What: fmt.Sprintf("there is no column %q", name), Remedy: remedy}
}

// formatNameList formats a list of names for a message, and truncates a long list.
func formatNameList(names []string) string {
	const most = 12
	out := ""
	for i, n := range names[:min(len(names), most)] {
		if i > 0 {
			out += ", "
		}
		out += n
	}
	if len(names) > most {
		out += fmt.Sprintf(" and %d more", len(names)-most)
	}
	return out
}

// forEachBatch calls f with all rows of all files, in order. types overrides the types of the columns that it lists. t.schema
// becomes the union of the schemas of the files read so far.
func (t *Table) forEachBatch(ctx context.Context, types map[string]arrow.DataType, f func(schema *arrow.Schema, rec arrow.RecordBatch) error) error {
	for _, name := range t.cfg.Files {
		if err := t.readFile(ctx, name, types, f); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) readFile(ctx context.Context, name string, types map[string]arrow.DataType, f func(schema *arrow.Schema, rec arrow.RecordBatch) error) error {
	in, err := os.Open(name)
	if err != nil {
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: err.Error(), Remedy: "check the name"}
	}
	defer in.Close()
	opts := t.cfg.Read
	opts.Types = map[string]arrow.DataType{}
	if t.schema != nil {
		for _, c := range t.schema.Fields() {
			opts.Types[c.Name] = c.Type
		}
	}
	for _, more := range []map[string]arrow.DataType{types, t.cfg.Read.Types} {
		maps.Copy(opts.Types, more)
	}
	opts.Widen = true
	skipped := skippedLines{name: name, format: opts.Format}
	opts.Bad = skipped.add
	rs, err := file.OpenRows(name, in, opts)
	if err != nil {
		return err
	}
	defer rs.Close()
	for _, w := range file.DetectedLayoutOf(rs).Warnings {
		if !slices.ContainsFunc(t.Warnings, func(earlier string) bool { return strings.HasSuffix(earlier, ": "+w) }) {
			t.Warnings = append(t.Warnings, name+": "+w)
		}
	}
	var fields []arrow.Field
	if t.schema != nil {
		if err := t.checkRelated(name, colname.ListFromSchema(rs.Schema()), colname.ListFromSchema(t.schema)); err != nil {
			return err
		}
		fields = slices.Clone(t.schema.Fields())
	}
	for _, c := range rs.Schema().Fields() {
		if t.schema == nil || !t.schema.HasField(c.Name) {
			c.Nullable = true
			fields = append(fields, c)
		}
	}
	merged := arrow.NewSchema(fields, nil)
	if err := rows.CheckSchemaFitsTopic(merged, rs.Schema()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	t.schema = merged
	fit := rows.NewSchemaConverter(merged, nil)
	for ctx.Err() == nil {
		c, err := rs.Next(chunkRows)
		if errors.Is(err, io.EOF) {
			if w := skipped.warning(); w != "" && !slices.Contains(t.Warnings, w) {
				t.Warnings, t.skipsLines = append(t.Warnings, w), true
			}
			return nil
		}
		if err != nil {
			return err
		}
		if wider := checkNoColumnNeedsWidening(merged, c.Rows.Schema()); wider != nil {
			c.Rows.Release()
			return wider
		}
		rec, err := fit.Fit(c.Rows)
		c.Rows.Release()
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		err = f(merged, rec)
		rec.Release()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// needsFloatColumnsError lists the integer columns that have decimals in later rows.
type needsFloatColumnsError struct{ types map[string]arrow.DataType }

func (e *needsFloatColumnsError) Error() string { return "later rows have decimals" }

func checkNoColumnNeedsWidening(schema, rec *arrow.Schema) error {
	types := map[string]arrow.DataType{}
	for _, f := range rec.Fields() {
		if at := schema.FieldIndices(f.Name); len(at) > 0 && rows.CanWiden(schema.Field(at[0]).Type, f.Type) {
			types[f.Name] = f.Type
		}
	}
	if len(types) == 0 {
		return nil
	}
	return &needsFloatColumnsError{types}
}

// labelType returns the label's type, as configured or as inferred from its values.
func (t *Table) labelType() string {
	label := tidemill.LabelSpec{Column: t.cfg.Label, Type: t.cfg.Task}
	// an error here is reported later by Table.Check
	_, _, _ = autospec.InferTask(&label, t.schema.Field(t.schema.FieldIndices(t.cfg.Label)[0]), t.labels)
	return label.Type
}

// sortOrShuffle loads all rows into memory, and sorts them by their time column or shuffles them with the seed.
func (t *Table) sortOrShuffle(ctx context.Context) error {
	t.Counting = autospec.RowNumberColumns(t.schema, t.sample)
	var parts []arrow.RecordBatch
	defer func() {
		for _, p := range parts {
			p.Release()
		}
	}()
	fit := rows.NewSchemaConverter(t.schema, nil)
	err := t.forEachBatch(ctx, nil, func(_ *arrow.Schema, rec arrow.RecordBatch) error {
		rec, err := fit.Fit(rec)
		if err == nil {
			parts = append(parts, rec)
		}
		return err
	})
	if err != nil {
		return err
	}
	whole, err := rows.Concat(parts, nil)
	if err != nil {
		return err
	}
	defer whole.Release()
	order := rand.New(rand.NewPCG(t.cfg.Seed, 0x7469_6465)).Perm(int(whole.NumRows()))
	if at := t.schema.FieldIndices(t.Order.Time); len(at) > 0 {
		// Rows with equal times stay shuffled, except in a job with a delay, where a later row may correct an earlier one, and in a
		// job without a label, whose scores a replay of the files must give again.
		if t.cfg.Delay > 0 && t.Order.By != t.cfg.Label || t.cfg.Label == "" {
			slices.Sort(order)
		}
		t.sortByTime(order, whole.Column(at[0]))
	}
	t.places = order
	t.reordered, err = rows.TakeByIndex(whole, order, nil)
	t.Shuffled = err == nil && t.Order.Time == ""
	return err
}

// sortByTime sorts row indexes by the values of the table's time column. Rows with equal times keep their order.
func (t *Table) sortByTime(order []int, column arrow.Array) {
	if t.byPeriod {
		names := make([]string, column.Len())
		for i := range names {
			names[i] = column.ValueStr(i)
		}
		slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(names[a], names[b]) })
		return
	}
	times := feature.ColumnToUnixMillis(nil, column)
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(times[a], times[b]) })
}

// Each calls f with the rows in order, starting at row index from. types overrides the types of the columns that it
// lists. f must retain any record that it keeps.
func (t *Table) Each(ctx context.Context, from int64, types map[string]arrow.DataType, f func(rec arrow.RecordBatch) error) error {
	at := int64(0)
	give := func(rec arrow.RecordBatch) error {
		n := rec.NumRows()
		skip := min(max(from-at, 0), n)
		at += n
		if skip == n {
			return nil
		}
		part := rec.NewSlice(skip, n)
		defer part.Release()
		return f(part)
	}
	if t.reordered == nil {
		return t.forEachBatch(ctx, types, func(_ *arrow.Schema, rec arrow.RecordBatch) error { return give(rec) })
	}
	for i := int64(0); i < t.reordered.NumRows() && ctx.Err() == nil; i += chunkRows {
		part := t.reordered.NewSlice(i, min(i+chunkRows, t.reordered.NumRows()))
		err := give(part)
		part.Release()
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// Set returns the rows in the order of Each.
func (t *Table) Set() rowset.Set {
	return rowset.Set{Name: t.cfg.Files[0], Schema: t.schema, Scan: func(ctx context.Context, f rowset.Visitor) error { return t.Each(ctx, 0, nil, f) }}
}

// Places returns the index in the files of each row of Each. It is nil if the rows keep their order.
func (t *Table) Places() []int { return t.places }

// ForEachInFileOrder calls f with the rows in the order of the files.
func (t *Table) ForEachInFileOrder(ctx context.Context, f func(rec arrow.RecordBatch) error) error {
	return t.forEachBatch(ctx, nil, func(_ *arrow.Schema, rec arrow.RecordBatch) error { return f(rec) })
}

// SampleValuePerColumn returns an example value of each column, as text. It leaves out columns that have no value in the first rows.
func (t *Table) SampleValuePerColumn() map[string]string {
	out := map[string]string{}
	for _, rec := range t.sample {
		for c, f := range rec.Schema().Fields() {
			for i := 0; i < int(rec.NumRows()) && out[f.Name] == ""; i++ {
				if !rec.Column(c).IsNull(i) {
					out[f.Name] = rec.Column(c).ValueStr(i)
				}
			}
		}
	}
	return out
}
