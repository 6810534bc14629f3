package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"unicode/utf8"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// recordScanner reads the records of a text format, one at a time.
type recordScanner interface {
	// begin reads everything before the first row. It is called once.
	begin() error
	// columns returns the column names, if the format states them before its rows.
	columns() []string
	// scan reads the next record. It returns io.EOF at the end, a *fault for a malformed record, which still counts as
	// a row, or a read error.
	scan() error
	// drained reports whether the buffer is empty, so that the next scan may block.
	drained() bool
	// record returns the bytes of the last record and the line it began in.
	record() (raw []byte, line int)
	// observe adds the last record to the inference, or returns a fault if the record is malformed.
	observe(in *typeInference) *recordError
	// bind sets the columns that fill parses.
	bind(cols []columnWithParser) error
	// allFieldsEmpty reports whether the last record has several fields, all of them empty.
	allFieldsEmpty() bool
	// fill parses the last record into one cell per bound column.
	fill(cells []cell) *recordError
}

// recordError describes an error in a record and its position.
type recordError struct {
	at     int // byte offset in the record
	before int // number of characters before the record in its line
	what   string
	remedy string
	column int  // number of the column with the invalid value, from 1; 0 if no column is at fault
	fatal  bool // no later row can be read either

	unknownField bool // the record has a field that is not a column
	uncounted    bool // the record does not count as a row; see logLines
	badEncoding  bool // the record has a byte that is not valid in the file's encoding
}

func (f *recordError) Error() string { return f.what }

// columnWithParser is an output column with its text parser.
type columnWithParser struct {
	name  string
	typ   arrow.DataType
	parse parseFunc
	// ifOmitted is the column's entry in Options.Required.
	ifOmitted string
}

// textFileRows implements Rows over a scanner.
type textFileRows struct {
	name      string
	opts      Options
	lines     *lineReader
	sc        recordScanner
	decision  *DetectedLayout
	live      *pipeReader // nil unless the file is a pipe
	sheet     Sheet       // nil unless the file is a workbook
	schema    *arrow.Schema
	cols      []columnWithParser
	how       map[string]parseSettings
	cells     []cell
	build     *batchBuilder
	index     int64        // index of the next row in the file
	ready     bool         // whether a parsed record, valid or malformed, is waiting to be emitted
	held      *recordError // fault of the waiting record; nil if it is valid
	sum       uint64       // running hash of the records before the next row
	emptyRows int          // number of pending rows with only empty fields; spreadsheets write such rows below a table
	mayWait   bool         // whether reading may wait for the input, as for a pipe
	// skipsBadBytes is set if a log's line with an invalid byte counts as damaged, like any line that does not parse. That is so if
	// the user has named the encoding, and on an open pipe, whose later lines would be lost. Otherwise such a line refuses the log.
	skipsBadBytes bool

	totals tableSums // zero unless the file is a CSV table
	// A block's parser lacks the sums of the rows before its block. It only records whether a row may hold totals.
	isBlockParser, mayHaveTotals bool

	info        fs.FileInfo // nil unless the file is regular
	hasDetected bool        // whether decision is this reader's own, and not the Spool's
	spooling    readerSpoolState
	ahead       chunkResizer // rows parsed in blocks, which come before the scanner's rows
	// beforeHash, unless it is nil, is called with each record before the running hash includes it.
	beforeHash func(record []byte)
}

// begin reads everything before the first row, and sets up a parser for each column that was detected.
func (t *textFileRows) begin() (err error) {
	name, d := t.name, t.decision
	t.sc = d.newRecordScanner(name, t.lines, &t.opts)
	if err := t.sc.begin(); err != nil {
		return errorBeforeFirstRow(name, t.sc, err)
	}
	if t.schema, err = rows.Check(d.schema); err != nil {
		return err
	}
	t.how = make(map[string]parseSettings, len(d.Columns))
	for i, c := range d.Columns {
		t.how[c.Name] = d.readings[i]
	}
	cols := make([]columnWithParser, t.schema.NumFields())
	for i, f := range t.schema.Fields() {
		parse := parserForType(f.Type, t.how[f.Name])
		if parse == nil {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("column %q has type %s, which cannot be parsed from text", f.Name, f.Type), Remedy: "use a number, bool, utf8, timestamp, date or list of them"}
		}
		cols[i] = columnWithParser{cmp.Or(d.members[f.Name], f.Name), f.Type, parse, t.opts.Required[f.Name]}
	}
	if err := t.sc.bind(cols); err != nil {
		return err
	}
	t.cols, t.cells = cols, make([]cell, len(cols))
	if d.Dialect != nil {
		t.totals = tableSums{part: make([]columnSum, len(t.cols)), earlierParts: make([]columnSum, len(t.cols))}
	}
	t.resetBuilders()
	return nil
}

// resetBuilders creates new builders for the current schema.
func (t *textFileRows) resetBuilders() {
	t.build = newBatchBuilder(t.opts.Mem, t.schema)
}

// widenColumnType is called for a value that failed to parse (f). If its column holds integers or lists of them, it changes
// them to float64 and parses the record again. It reports whether the value fits the new type, and undoes the change otherwise.
// The builders must be empty.
func (t *textFileRows) widenColumnType(f *recordError) bool {
	i := f.column - 1
	if !t.opts.Widen || i < 0 {
		return false
	}
	wider := arrow.PrimitiveTypes.Float64
	if t.cols[i].typ.ID() == arrow.LIST {
		wider = arrow.ListOf(wider)
	}
	name := t.schema.Field(i).Name
	if !canWidenType(t.cols[i].typ, wider) || name == t.opts.Key || slices.Contains(t.opts.NeverWiden, name) || slices.ContainsFunc(t.opts.Columns, func(c ColumnType) bool { return c.Name == name }) {
		return false
	}
	was, how := t.cols[i], t.how[name]
	how.lossless, how.widened = true, true // the column's integers may be codes, so refuse values that would lose digits
	t.cols[i].typ, t.cols[i].parse = wider, parserForType(wider, how)
	again := t.sc.bind(t.cols)
	if t.held = t.parseCells(); again != nil || t.held != nil && t.held.column == f.column {
		t.cols[i], t.held = was, f
		_ = t.sc.bind(t.cols)
		return false
	}
	fields := t.schema.Fields()
	fields[i].Type = t.cols[i].typ
	t.schema = arrow.NewSchema(fields, nil)
	t.build.release()
	t.resetBuilders()
	return true
}

// addColumns is called for a record that failed to parse (f). If it is a line of a log with new keys, it adds their columns
// and parses the record again. It reports whether it has added any. The builders must be empty.
func (t *textFileRows) addColumns(f *recordError) bool {
	if !f.unknownField || !t.opts.AddColumns || !t.decision.log {
		return false
	}
	raw, _ := t.sc.record()
	d := DetectedLayout{Format: t.decision.Format, list: t.decision.list, log: true, zeekJSON: t.decision.zeekJSON, leftOut: slices.Clone(t.decision.leftOut)}
	if d.inferColumnTypes(t.name, raw, &t.opts) != nil {
		return false
	}
	fields, cols := t.schema.Fields(), slices.Clone(t.cols)
	for i, field := range d.schema.Fields() {
		if t.schema.HasField(field.Name) {
			continue
		}
		parse := parserForType(field.Type, d.readings[i])
		if parse == nil {
			return false
		}
		t.how[field.Name] = d.readings[i]
		fields = append(fields, field)
		cols = append(cols, columnWithParser{name: cmp.Or(d.members[field.Name], field.Name), typ: field.Type, parse: parse})
	}
	schema, err := rows.Check(arrow.NewSchema(fields, nil))
	if err != nil || len(cols) == len(t.cols) || t.sc.bind(cols) != nil {
		return false
	}
	t.schema, t.cols, t.cells = schema, cols, make([]cell, len(cols))
	t.build.release()
	t.resetBuilders()
	t.held = t.parseCells()
	return true
}

// errorBeforeFirstRow converts an error that occurred before the first row into an error for the user.
func errorBeforeFirstRow(name string, sc recordScanner, err error) error {
	var f *recordError
	switch {
	case errors.Is(err, io.EOF):
		return emptyFileError(name)
	case errors.As(err, &f):
		raw, line := sc.record()
		return f.toInputError(name, raw, line)
	}
	return wrapReadError(name, err)
}

func wrapReadError(name string, err error) error {
	var in *tidemill.InputError
	if errors.As(err, &in) {
		return err
	}
	return fmt.Errorf("read %s: %w", name, err)
}

// toInputError converts the fault to an error with file, line and column. raw is the record, and line is the number of its
// first line.
func (f *recordError) toInputError(name string, raw []byte, line int) *tidemill.InputError {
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

// HasHeader reports whether a CSV or TSV file has a header line. It returns true for all other formats.
func HasHeader(rs Rows) bool {
	t, ok := rs.(*textFileRows)
	return !ok || t.decision.Dialect == nil || t.decision.Dialect.Header
}

// HasOnlyHeader reports whether the file has a header but no rows. The inferred column types are then meaningless.
func HasOnlyHeader(rs Rows) bool {
	t, ok := rs.(*textFileRows)
	return ok && t.decision.Rows == 0 && t.opts.Schema == nil
}

// Schema implements Rows.
func (t *textFileRows) Schema() *arrow.Schema { return t.schema }

// Next implements Rows.
func (t *textFileRows) Next(limit int) (Chunk, error) {
	return t.spooling.next(limit, t.read, &t.index)
}

// read parses the next rows: in blocks as far as that is possible, and then with the scanner.
func (t *textFileRows) read(limit int) (Chunk, error) {
	if c, err := t.ahead.next(int64(limit), t.opts.Mem); err != io.EOF {
		return c, err
	}
	return t.parseNextRows(limit)
}

// parseNextRows reads the next rows with the scanner, as Next describes.
func (t *textFileRows) parseNextRows(limit int) (Chunk, error) {
	first, n, size := t.index, 0, 0
	var sums []uint64
	for n < limit && size < maxChunkBytes {
		if !t.ready {
			err := t.sc.scan()
			if err == io.EOF {
				if n == 0 {
					return Chunk{}, io.EOF
				}
				break
			}
			if t.held = nil; err != nil && !errors.As(err, &t.held) {
				t.discardBufferedRows(n)
				return Chunk{}, wrapReadError(t.name, err)
			}
			if t.held == nil && t.sc.allFieldsEmpty() {
				t.emptyRows++ // an empty record counts as a row only if another row follows
				continue
			}
			if t.held == nil && t.skipTotals() {
				t.emptyRows = 0 // they only set the totals off
				continue
			}
			if t.held == nil {
				t.held = t.parseCells()
			}
			t.ready = true
		}
		switch {
		case t.emptyRows > 0:
			t.emptyRows--
			t.hashRecord(nil)
			t.build.appendEmpty()
		case t.held == nil:
			t.ready = false
			raw, _ := t.sc.record()
			size += len(raw)
			t.hashRecord(t.hashedText())
			t.build.append(t.cells)
			t.addToSums()
		case n > 0:
			return Chunk{First: first, Rows: t.build.takeBatch(), Sums: sums}, nil // first return the rows before the bad record
		case t.widenColumnType(t.held), t.addColumns(t.held):
			continue
		default:
			t.ready = false
			if err := t.reportBadRow(t.held); err != nil {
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
		if t.mayWait && !t.ready && t.sc.drained() {
			break // return the available rows instead of waiting for more from a pipe
		}
	}
	return Chunk{First: first, Rows: t.build.takeBatch(), Sums: sums}, nil
}

// hashedText returns the part of the last record that its hash covers.
func (t *textFileRows) hashedText() []byte {
	if log, ok := t.sc.(*logScanner); ok {
		return log.firstLine
	}
	raw, _ := t.sc.record()
	return raw
}

// hashRecord adds a record to the running hash, if Options.Sums is set.
func (t *textFileRows) hashRecord(record []byte) {
	if t.beforeHash != nil {
		t.beforeHash(record)
	}
	if t.opts.Sums {
		t.sum = xxh3.HashSeed(record, t.sum)
	}
}

// HashThroughFirstRow returns a hash of a text file's beginning, up to and including its first row. It returns 0 for formats
// without text records.
func HashThroughFirstRow(rs Rows) uint64 {
	if t, ok := rs.(*textFileRows); ok {
		return t.decision.beginning
	}
	return 0
}

// parseCells parses the record into cells.
func (t *textFileRows) parseCells() *recordError {
	raw, _ := t.sc.record()
	if bad := t.decision.charset.check(raw); bad != nil {
		return bad
	}
	if bad := t.sc.fill(t.cells); bad != nil || !(t.decision.Format.IsLog() || t.decision.IsContainerLog()) {
		return bad
	}
	return checkLogRowSize(t.cells)
}

// reportBadRow counts a bad row and passes it to Options.Bad. If Options.Bad is nil, it returns the row's error.
func (t *textFileRows) reportBadRow(f *recordError) error {
	raw, line := t.sc.record()
	err := f.toInputError(t.name, raw, line)
	if t.sheet != nil {
		errorWithSheetAndCell(err, t.sheet, f, raw, line)
	}
	index := t.index
	if !f.uncounted {
		t.hashRecord(t.hashedText())
		t.index++
	}
	if t.opts.Bad == nil {
		return err
	}
	inLog := t.decision.isBadLineOfLog(raw)
	if inLog && f.badEncoding && !t.skipsBadBytes {
		inLog = false
		err.Remedy += "; --encoding utf-8 skips such lines"
	}
	return t.opts.Bad(BadRow{Index: index, Err: err, Raw: raw, InLog: inLog})
}

// discardBufferedRows drops the n rows that are in the builder.
func (t *textFileRows) discardBufferedRows(n int) {
	if n > 0 {
		t.build.takeBatch().Release()
	}
}

// Close implements Rows.
func (t *textFileRows) Close() error {
	if t.hasDetected {
		t.opts.Spool.keepLayout(t.name, t.info, &t.opts, t.decision)
	}
	t.spooling.queue.close()
	if t.lines == nil { // all rows came from the Spool
		return nil
	}
	t.ahead.close()
	t.build.release()
	t.lines.close()
	if t.live != nil {
		return t.live.Close()
	}
	return nil
}
