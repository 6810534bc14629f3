package tableload

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/rowset"
	"github.com/tidemill/tidemill/internal/job/autospec"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/internal/stream/source/folder"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/colname"
	"github.com/tidemill/tidemill/internal/text/zone"
)

const (
	chunkRows  = 4096
	sampleRows = 1000
	// inferRows is the number of rows from which column types are inferred.
	inferRows = 100_000
)

// Config holds the settings for reading a table.
type Config struct {
	// Files names files, folders or patterns. If Input is set, it has one element, which names Input in messages.
	Files []string
	Input io.Reader
	Read  file.Options
	// Joined is true for each table of a join. They share one Read.Encoding; see folder.Table.SharesEncoding.
	Joined bool
	// Job is the job that reads the rows, possibly without defaults. nil stands for a job that states only Label.
	Job   *tidemill.Spec
	Label string // "" means the label of Job, if there is one
	Seed  uint64 // seed for shuffling the rows
	// DataDir is the data directory of the node to which Put will append the rows, if that is known.
	DataDir string
	// KeepOrder keeps the files' order, and saves the work of detecting it.
	KeepOrder bool
	// Progress, if set, is called with the number of rows read so far.
	Progress func(rows int64)
}

// A Table describes the rows of one or more files, which Read has scanned.
type Table struct {
	cfg       Config
	parts     *folder.Table
	leftOut   []string // notes on the files of a folder that are no parts
	schema    *arrow.Schema
	rows      int64
	labels    *autospec.Labels
	sample    []arrow.RecordBatch
	reordered rowset.Set // all rows in the order of places, unless that is nil
	places    rowset.Order

	order      *autospec.SortDetector
	isLog      bool                // whether a file is a log
	skipsLines bool                // whether a log has lines that do not parse
	copies     map[string]*os.File // temporary copies of the inputs that can be read only once, by name
	closers    []func()

	// SortedBy names the time column by which the rows were sorted, if they were. Shuffled is true if they were shuffled instead.
	SortedBy string
	Shuffled bool
	// IsJSON is true if the last file holds JSON objects, which may omit members.
	IsJSON bool
	// Zone is the time zone that Open has given the job, or "".
	Zone string
	// Counting lists the columns of a reordered table that increase with every row. They would reveal a row's original
	// position.
	Counting []string
	// Notes lists the ambiguous choices made while reading, each prefixed with its file's name, and the changes of order. A choice
	// that applies to several files is listed only for the first.
	Notes []string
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
	rows.ReleaseAll(t.sample)
	t.cfg.Read.Spool.Close()
	for _, f := range t.closers {
		f()
	}
	t.sample, t.closers = nil, nil
}

// Open is like Read, for a table to train on. It requires rows and the label's column, and orders the rows unless cfg.KeepOrder is set.
func Open(ctx context.Context, cfg Config) (*Table, error) {
	t, err := read(ctx, cfg, true)
	if err != nil {
		return nil, err
	}
	if t.rows == 0 {
		err = &tidemill.InputError{Place: tidemill.Place{File: cfg.Files[0]}, What: "there are no rows", Remedy: "give a file with a row for each example"}
	} else if !cfg.KeepOrder {
		err = t.orderForTraining(ctx)
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// Read reads all files once, and leaves their rows in place. Later passes read the parsed rows from a temporary file; see
// file.ParsedRowSpool. The caller closes the table.
func Read(ctx context.Context, cfg Config) (*Table, error) { return read(ctx, cfg, false) }

func read(ctx context.Context, cfg Config, needsLabel bool) (_ *Table, err error) {
	found := &input.Table{Table: folder.OfFiles(cfg.Files...)}
	if cfg.Input == nil {
		if found, err = input.FindTable(ctx, cfg.Files...); err != nil {
			return nil, err
		}
	}
	cfg.Files = slices.Clone(cfg.Files)
	for i, name := range cfg.Files {
		cfg.Files[i] = input.WithoutOptions(name)
	}
	cfg.Job = cmp.Or(cfg.Job, &tidemill.Spec{Label: tidemill.LabelSpec{Column: cfg.Label}})
	cfg.Label = cmp.Or(cfg.Label, cfg.Job.Label.Column)
	cfg.Read.Spool, cfg.Read.InferRows = &file.ParsedRowSpool{Near: cfg.DataDir}, cmp.Or(cfg.Read.InferRows, inferRows)
	cfg.Read.Offsets = new(zone.Offsets)
	if cfg.Read.Existing == nil {
		cfg.Read.Categories = categoryColumns(cfg.Job)
	}
	t := &Table{cfg: cfg, parts: found.Table, leftOut: found.Notes, copies: map[string]*os.File{}, closers: []func(){found.Close}}
	t.parts.Fits, t.parts.SharesEncoding = true, t.parts.SharesEncoding || cfg.Joined
	err = t.firstPass(ctx, needsLabel)
	if err == nil && t.schema != nil {
		_, err = feature.SettleTimeNumbers(cfg.Job, t.schema, t.InFileOrder().Sampler(ctx))
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	t.findZone(needsLabel)
	return t, nil
}

// firstPass finds the table's columns, and counts its rows and labels. It counts again if later rows have changed the type of a column.
func (t *Table) firstPass(ctx context.Context, needsLabel bool) error {
	t.parts.Begin(nil)
	isRetyped, err := t.countRows(ctx, needsLabel)
	t.parts.Settle()
	if isRetyped && err == nil {
		_, err = t.countRows(ctx, needsLabel)
	}
	return err
}

// countRows reads all rows. If isRetyped is true, it has stopped counting them where the type of a column changed.
func (t *Table) countRows(ctx context.Context, needsLabel bool) (isRetyped bool, err error) {
	cfg := &t.cfg
	rows.ReleaseAll(t.sample)
	t.schema, t.rows, t.sample, t.Notes = nil, 0, nil, slices.Clone(t.leftOut)
	t.labels, t.order = autospec.NewLabelCounts(cfg.Label), autospec.NewSortDetector(cfg.Label)
	err = t.forEachPart(ctx, func(rec arrow.RecordBatch) error {
		isRetyped = isRetyped || changesTypes(t.schema, rec.Schema())
		t.schema = rec.Schema()
		if isRetyped {
			return nil
		}
		if t.schema.HasField(cfg.Label) {
			t.labels.Add(rec)
		} else if needsLabel && cfg.Label != "" && len(t.parts.Parts) == 1 {
			return t.CheckColumnExists(cfg.Label)
		}
		if !cfg.KeepOrder {
			t.order.Add(rec)
		}
		if t.rows < sampleRows {
			t.sample = append(t.sample, rec.NewSlice(0, min(rec.NumRows(), sampleRows-t.rows)))
		}
		t.rows += rec.NumRows()
		if cfg.Progress != nil {
			cfg.Progress(t.rows)
		}
		return nil
	})
	t.schema = t.parts.Schema()
	if err == nil && t.rows > 0 && needsLabel && cfg.Label != "" {
		err = t.CheckColumnExists(cfg.Label)
	}
	return isRetyped, err
}

// changesTypes reports whether a column of before, which may be nil, has another type in after. The schema of a table only grows at its end.
func changesTypes(before, after *arrow.Schema) bool {
	for i := 0; before != nil && before != after && i < before.NumFields(); i++ {
		if !arrow.TypeEqual(before.Field(i).Type, after.Field(i).Type) {
			return true
		}
	}
	return false
}

// CheckColumnExists returns an error if name is not a column of the table.
func (t *Table) CheckColumnExists(name string) error {
	if t.schema.HasField(name) {
		return nil
	}
	names := colname.ListFromSchema(t.schema)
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

// forEachBatch calls f with all rows of all files, in order, after the first pass.
func (t *Table) forEachBatch(ctx context.Context, f rowset.Visitor) error {
	return t.forEachPart(ctx, func(rec arrow.RecordBatch) error {
		if changesTypes(t.schema, rec.Schema()) {
			return tidemill.Invalid("%s has changed while it was read", "run the command again", t.name())
		}
		return f(rec)
	})
}

// forEachPart calls f with all rows of all files, each time with the columns of the files so far.
func (t *Table) forEachPart(ctx context.Context, f rowset.Visitor) error {
	for i := range t.parts.Parts {
		if err := t.readPart(ctx, &t.parts.Parts[i], f); err != nil {
			return err
		}
	}
	return nil
}

func (t *Table) readPart(ctx context.Context, p *folder.Part, f rowset.Visitor) error {
	in, done, err := t.openFile(p)
	if err != nil {
		return err
	}
	defer done()
	opts := t.cfg.Read
	opts.Widen, opts.AddColumns = true, true
	skipped := skippedLines{name: p.Name}
	opts.Bad = skipped.add
	opts.Warn = func(w string) {
		if !slices.ContainsFunc(t.Notes, func(earlier string) bool { return strings.HasSuffix(earlier, ": "+w) }) {
			t.Notes = append(t.Notes, p.Name+": "+w)
		}
	}
	earlier := t.parts.Schema()
	rs, err := t.parts.OpenRows(p, in, opts)
	if err != nil {
		return err
	}
	defer rs.Close()
	layout := file.DetectedLayoutOf(rs.File)
	t.isLog, t.IsJSON = t.isLog || layout.IsLog(), layout.Format == file.JSONL
	for _, w := range layout.Warnings {
		opts.Warn(w)
	}
	if earlier != nil && !t.parts.IsSettled() {
		if err := t.checkRelated(p.Name, colname.ListFromSchema(rs.OwnSchema()), colname.ListFromSchema(earlier)); err != nil {
			return err
		}
	}
	err = input.ForEachRowChunk(ctx, rs, chunkRows, func(c file.Chunk) error { return f(c.Rows) })
	if w := skipped.warning(); err == nil && w != "" && !slices.Contains(t.Notes, w) {
		t.Notes, t.skipsLines = append(t.Notes, w), true
	}
	return err
}

// Set returns the rows in their order.
func (t *Table) Set() rowset.Set {
	if t.places != nil {
		return t.reordered
	}
	return t.InFileOrder()
}

// InFileOrder returns the rows in the order of the files. It leaves out rows that were appended after the first pass.
func (t *Table) InFileOrder() rowset.Set {
	return rowset.Set{Name: t.name(), Schema: t.schema, Scan: t.forEachBatch}.Head(t.rows)
}

// Places returns the index in the files of each row of Set. It is nil if the rows keep their order.
func (t *Table) Places() rowset.Order { return t.places }

// Origin returns the path after which the table is named: the first argument if that is a folder, and otherwise the first file.
func (t *Table) Origin() string {
	first, given := t.parts.Parts[0], t.cfg.Files[0]
	if strings.Trim(filepath.Base(given), ".") == "" || filepath.Join(given, first.Member) != filepath.Clean(first.Name) {
		return first.Name
	}
	return given
}

// name returns the table's name in messages.
func (t *Table) name() string {
	if n := len(t.cfg.Files); n > 1 {
		return fmt.Sprintf("the table of %d files", n)
	}
	return t.cfg.Files[0]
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
