package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/source/rows"
)

// scanner reads the records of a text format, one at a time.
type scanner interface {
	// begin reads what comes before the rows. It is called once.
	begin() error
	// columns names the columns, if the format does before its rows.
	columns() []string
	// scan reads the next record: io.EOF at the end, a *fault for one that cannot be taken
	// apart, which is a row all the same, or what reading failed with.
	scan() error
	// drained reports that the next scan may wait for input.
	drained() bool
	// record returns the bytes of the last record and the line it began in.
	record() (raw []byte, line int)
	// observe shows the last record to the inference, or says why it tells nothing.
	observe(in *inference) *fault
	// bind tells which columns fill fills.
	bind(cols []column) error
	// hollow reports that the last record has several fields and nothing in any.
	hollow() bool
	// fill parses the last record into one cell per bound column.
	fill(cells []cell) *fault
}

// fault is what is wrong with a record, and where in it.
type fault struct {
	at     int // byte offset in the record
	before int // letters that stand before the record in its line
	what   string
	remedy string
	column int // whose value is wrong, counted from 1; 0: none
}

func (f *fault) Error() string { return f.what }

// column is a column to be filled from text.
type column struct {
	name  string
	typ   arrow.DataType
	parse parseFunc
}

// textRows implements Rows over a scanner.
type textRows struct {
	name     string
	opts     Options
	sc       scanner
	decision *Decision
	live     *feed // nil unless the file is a pipe
	sheet    Sheet // nil unless the file is a workbook
	schema   *arrow.Schema
	cols     []column
	how      map[string]reading
	cells    []cell
	build    *array.RecordBuilder
	add      []func(*cell)
	index    int64  // of the next row
	ready    bool   // the last record was looked at and is still to be counted: cells hold it, or held is
	held     *fault // what is wrong with it
	sum      uint64 // of the records up to the next row
	hollow   int    // rows before it that hold nothing: spreadsheets write such ones below a table
}

func openText(name string, r io.Reader, opts Options) (_ Rows, err error) {
	in, err := inflate(name, r, &opts)
	if err != nil {
		return nil, err
	}
	sheet, _ := in.(Sheet)
	var live *feed
	if opts.Wait > 0 {
		live = newFeed(in)
		in = live
		defer func() {
			if err != nil {
				live.Close()
			}
		}()
	}
	var (
		sample []byte
		whole  bool
		d      *Decision
	)
	least := 2 // lines to decide by: a header and a row
	if opts.NoHeader || opts.Format != CSV && opts.Format != TSV {
		least = 1
	}
	for lines := opts.InferRows + 50; ; lines *= 8 { // some may stand above the rows
		if sample, whole, err = beginning(in, sample, opts.Format, least, lines, opts.Wait); err != nil {
			return nil, readError(name, err)
		}
		d, err = Decide(name, sample, whole, opts)
		if err == nil {
			break
		}
		var short *shortError
		if !errors.As(err, &short) {
			return nil, err
		}
		if whole || len(sample) > mostSample {
			return nil, short.err
		}
		least = bytes.Count(sample, []byte{rowEnd(opts.Format, sample)}) + 1
	}
	if !whole {
		in = io.MultiReader(bytes.NewReader(sample), in)
	} else {
		in = bytes.NewReader(sample)
	}
	if sheet != nil {
		d.Sheet, d.Warnings = sheet.Name(), slices.Concat(sheet.Notices(), d.Warnings)
	}
	t := &textRows{name: name, opts: opts, decision: d, live: live, sheet: sheet, sc: d.scanner(name, newLines(d.charset.reader(in), opts.MaxLine), &opts)}
	if err := t.begin(); err != nil {
		return nil, err
	}
	return t, nil
}

// begin reads what precedes the rows, and prepares the columns of t.decision.
func (t *textRows) begin() (err error) {
	name, d := t.name, t.decision
	if err := t.sc.begin(); err != nil {
		return beginError(name, t.sc, err)
	}
	if t.schema, err = rows.Check(d.schema); err != nil {
		return err
	}
	t.how = make(map[string]reading, len(d.Columns))
	for i, c := range d.Columns {
		t.how[c.Name] = d.readings[i]
	}
	cols := make([]column, t.schema.NumFields())
	for i, f := range t.schema.Fields() {
		parse := parserOf(f.Type, t.how[f.Name])
		if parse == nil {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("column %q has type %s, which text cannot be read as", f.Name, f.Type), Remedy: "use a number, bool, utf8, timestamp, date or list of them"}
		}
		cols[i] = column{cmp.Or(d.members[f.Name], f.Name), f.Type, parse}
	}
	if err := t.sc.bind(cols); err != nil {
		return err
	}
	t.cols, t.cells = cols, make([]cell, len(cols))
	t.builders()
	return nil
}

// builders begins rows of the schema.
func (t *textRows) builders() {
	t.build = array.NewRecordBuilder(t.opts.Mem, t.schema)
	t.add = make([]func(*cell), len(t.cols))
	for i := range t.cols {
		t.add[i] = adder(t.build.Field(i))
	}
}

// widen gives the column whose value does not fit a wider type, if the value is one of that, and takes the record apart again. Rows that were
// built have to be gone.
func (t *textRows) widen(f *fault) bool {
	i := f.column - 1
	if !t.opts.Widen || i < 0 || t.cols[i].typ.ID() != arrow.INT64 {
		return false
	}
	name := t.schema.Field(i).Name
	if name == t.opts.Key || slices.ContainsFunc(t.opts.Columns, func(c ColumnType) bool { return c.Name == name }) {
		return false
	}
	was, how := t.cols[i], t.how[name]
	how.kept = true // whoever wrote whole numbers before may have meant codes
	t.cols[i].typ, t.cols[i].parse = arrow.PrimitiveTypes.Float64, parserOf(arrow.PrimitiveTypes.Float64, how)
	again := t.sc.bind(t.cols)
	if t.held = t.check(); again != nil || t.held != nil && t.held.column == f.column {
		t.cols[i], t.held = was, f
		_ = t.sc.bind(t.cols)
		return false
	}
	fields := t.schema.Fields()
	fields[i].Type = t.cols[i].typ
	t.schema = arrow.NewSchema(fields, nil)
	t.build.Release()
	t.builders()
	return true
}

// mostSample bounds the bytes that a file is decided on by.
const mostSample = 16 << 20

// rowEnd is what rows end with, or most of them.
func rowEnd(format Format, sample []byte) byte {
	if format == JSONL && listed(sample) {
		return '}'
	}
	return '\n'
}

// beginning reads on from r until sample has as many lines, and reports whether it is all there is. From a feed, once it
// has the least number, it waits for more no longer than wait.
func beginning(r io.Reader, sample []byte, format Format, least, lines int, wait time.Duration) (all []byte, whole bool, err error) {
	var fires <-chan time.Time
	live, _ := r.(*feed)
	end := []byte{rowEnd(format, sample)}
	for have := bytes.Count(sample, end); have < lines && len(sample) <= mostSample; {
		if live != nil && fires == nil && have >= least {
			t := time.NewTimer(wait)
			defer t.Stop()
			fires = t.C
		}
		sample = slices.Grow(sample, 64<<10)
		free := sample[len(sample) : len(sample)+(64<<10)]
		var n int
		if live != nil {
			var late bool
			if n, err, late = live.within(free, fires); late {
				return sample, false, nil
			}
		} else {
			n, err = r.Read(free)
		}
		if len(sample) == 0 {
			end[0] = rowEnd(format, free[:n])
		}
		have += bytes.Count(free[:n], end)
		sample = sample[:len(sample)+n]
		if err == io.EOF {
			return sample, true, nil
		}
		if err != nil {
			return nil, false, err
		}
	}
	return sample, false, nil
}

// beginError words what went wrong before the first row.
func beginError(name string, sc scanner, err error) error {
	var f *fault
	switch {
	case errors.Is(err, io.EOF):
		return emptyError(name)
	case errors.As(err, &f):
		raw, line := sc.record()
		return f.place(name, raw, line)
	}
	return readError(name, err)
}

func readError(name string, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return err
	}
	return fmt.Errorf("read %s: %w", name, err)
}

// place makes an error of a fault in the record raw that began in line.
func (f *fault) place(name string, raw []byte, line int) *tidemill.InputError {
	at := min(f.at, len(raw))
	line += bytes.Count(raw[:at], []byte{'\n'})
	start := bytes.LastIndexByte(raw[:at], '\n') + 1
	column := utf8.RuneCount(raw[start:at]) + 1
	if start == 0 {
		column += f.before
	}
	return &tidemill.InputError{
		Place:  tidemill.Place{File: name, Line: line, Column: column},
		What:   f.what,
		Remedy: f.remedy,
	}
}

// HasHeader reports that a csv or tsv names its columns, in its own first line; other formats have no such line to lack.
func HasHeader(rs Rows) bool {
	t, ok := rs.(*textRows)
	return !ok || t.decision.Dialect == nil || t.decision.Dialect.Header
}

// Empty reports a table with a header and no rows; the types of its columns mean nothing.
func Empty(rs Rows) bool {
	t, ok := rs.(*textRows)
	return ok && t.decision.Rows == 0 && t.opts.Schema == nil
}

// Schema implements Rows.
func (t *textRows) Schema() *arrow.Schema { return t.schema }

// Next implements Rows.
func (t *textRows) Next(limit int) (Chunk, error) {
	limit = max(1, limit)
	first, n := t.index, 0
	var sums []uint64
	for n < limit {
		if !t.ready {
			err := t.sc.scan()
			if err == io.EOF {
				if n == 0 {
					return Chunk{}, io.EOF
				}
				break
			}
			if t.held = nil; err != nil && !errors.As(err, &t.held) {
				t.discard(n)
				return Chunk{}, readError(t.name, err)
			}
			if t.held == nil && t.sc.hollow() {
				t.hollow++ // a row if another one follows
				continue
			}
			if t.held == nil {
				t.held = t.check()
			}
			t.ready = true
		}
		switch {
		case t.hollow > 0:
			t.hollow--
			t.summed(nil)
			for i := range t.cells {
				t.build.Field(i).AppendNull()
			}
		case t.held == nil:
			t.ready = false
			raw, _ := t.sc.record()
			t.summed(raw)
			for i := range t.cells {
				t.add[i](&t.cells[i])
			}
		case n > 0:
			return Chunk{First: first, Rows: t.build.NewRecordBatch(), Sums: sums}, nil // what came before it
		case t.widen(t.held):
			continue
		default:
			t.ready = false
			if err := t.bad(t.held); err != nil {
				return Chunk{}, err
			}
			first = t.index
			continue
		}
		if t.opts.Sums {
			sums = append(sums, t.sum)
		}
		n++
		t.index++
		if !t.ready && t.sc.drained() {
			break // rows at hand do not wait for more to come down a pipe
		}
	}
	return Chunk{First: first, Rows: t.build.NewRecordBatch(), Sums: sums}, nil
}

// summed adds a record to the sum.
func (t *textRows) summed(record []byte) {
	if t.opts.Sums {
		t.sum = xxh3.HashSeed(record, t.sum)
	}
}

// Beginning identifies how a text begins, its first row included; 0 for formats without records.
func Beginning(rs Rows) uint64 {
	if t, ok := rs.(*textRows); ok {
		return t.decision.beginning
	}
	return 0
}

// check parses the record into cells.
func (t *textRows) check() *fault {
	raw, _ := t.sc.record()
	if !utf8.Valid(raw) {
		at := 0
		for at < len(raw) {
			r, n := utf8.DecodeRune(raw[at:])
			if r == utf8.RuneError && n == 1 {
				break
			}
			at += n
		}
		return &fault{at: at, what: "not UTF-8", remedy: "convert the file, or name its encoding with --encoding" + t.decision.charset.like}
	}
	return t.sc.fill(t.cells)
}

// bad counts a bad row and hands it on, or returns its error.
func (t *textRows) bad(f *fault) error {
	raw, line := t.sc.record()
	err := f.place(t.name, raw, line)
	if t.sheet != nil {
		placeInSheet(err, t.sheet, f, raw, line)
	}
	t.summed(raw)
	t.index++
	if t.opts.Bad == nil {
		return err
	}
	return t.opts.Bad(BadRow{Index: t.index - 1, Err: err, Raw: raw})
}

// discard drops n rows that were built.
func (t *textRows) discard(n int) {
	if n > 0 {
		t.build.NewRecordBatch().Release()
	}
}

// Close implements Rows.
func (t *textRows) Close() error {
	t.build.Release()
	if t.live != nil {
		return t.live.Close()
	}
	return nil
}
