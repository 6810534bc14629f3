package file

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/zeebo/xxh3"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/internal/text/numtext"
)

// # Format detection
//
// Fixed rules silently misread ordinary CSV exports: the postal code 01067 becomes 1067. file.DetectFormat infers the format from about the
// first 1,000 rows alone, so all commands agree, and gives its reasons. It decides in this order:
//
//	Property                  Evidence
//	separator                 the one that gives header and rows the same, largest number of fields
//	lines above the table     comments, lines with one value in any column, and blocks set off by an empty line, if a header follows
//	header                    absent if the first line has numbers or times wherever the rows do
//	column type               the type of all values; a rare exception (up to 2 %) among numbers or times is a malformed row
//	text that looks numeric   leading zeros, a phone number's plus, more than 64 bits, 10e1 without other fractions
//	decimal mark, date order  unambiguous values, then the other columns; otherwise an error asks for a flag
//
// Types from the topic or a schema file take precedence, but the notation (1.234,50 €) is still inferred. 20% is read as 20, and dates are
// read as times. ? and - are among the words for a missing value.
//
// Rejected:
//   - DuckDB's or pandas' detection. No Go library gives reasons, and C++ would have to be linked into every producer.
//   - Guessing between two possible readings. A model trained on the wrong one looks healthy.
//   - Inferring from the whole file. A pipe has no end, and the last row could change a column's type.

// DetectedLayout describes how a file is read: its format, encoding, dialect and columns. A field is zero if it does
// not apply to the format.
type DetectedLayout struct {
	Format    Format   `json:"format"`
	Sheet     string   `json:"sheet,omitempty"` // name of the sheet, if the file is a workbook
	Encoding  string   `json:"encoding,omitempty"`
	Separator string   `json:"separator,omitempty"`
	Dialect   *Dialect `json:"dialect,omitempty"`
	Columns   []Column `json:"columns"`
	// Rows is the number of rows that the decision is based on.
	Rows int `json:"rows"`
	// Warnings describes choices that could have been made differently, each with its reason.
	Warnings []string `json:"doubts,omitempty"`

	charset  charset
	readings []parseSettings // parsing settings of each column
	schema   *arrow.Schema
	names    []string          // field names of a CSV or TSV file; a field named "" is ignored
	units    []string          // fields of the row of units below the header, if there is one
	members  map[string]string // maps a column name to its JSON member name, if the two are spelled differently
	leftOut  []string          // JSON members that cannot be columns

	list       bool   // whether the JSON objects are in a list or span lines, instead of one per line
	part       bool   // whether the sample is only a part of the file
	beginning  uint64 // hash of the text up to and including its first row
	firstLines []byte // the lines that beginning covers; nil if it covers something else
	year       int    // year of the first line of a log

	general  logTimeLayout
	log      bool // whether the file is a log, which may also be in JSON
	zeekJSON bool
	wrapping wrapping
	timeKey  timeKey // where and how the JSON or logfmt of a container has its time
	// mayHavePlainLines is set for JSON lines that are probably a program's output, even if they do not get the types of a log.
	mayHavePlainLines bool

	warn func(string) // Options.Warn, once the file is open
}

// LeftOut returns the names of the JSON members that cannot be columns.
func (d *DetectedLayout) LeftOut() []string { return d.leftOut }

// Column describes how a column of a file is read.
type Column struct {
	Name    string   `json:"name"`
	Type    string   `json:"type"`
	Samples []string `json:"samples"`        // the column's first few values, as written in the file
	Note    string   `json:"note,omitempty"` // remark on how the values are interpreted
}

// ColumnType is a column whose type the user has declared.
type ColumnType struct {
	Name  string
	Type  arrow.DataType // declared type; nil omits the column
	Place tidemill.Place // position of the declaration, for error messages
}

// DetectFormat detects the format, dialect and columns of a text file from a sample of its beginning. whole is true if the
// sample is the entire file. The result depends only on the arguments, except for the year or day of a log (see assumeYear).
func DetectFormat(name string, sample []byte, whole bool, opts Options) (*DetectedLayout, error) {
	if err := opts.validate(name); err != nil {
		return nil, err
	}
	cs, err := chooseCharset(name, sample, opts.Encoding)
	if err != nil {
		return nil, err
	}
	text := cs.decode(sample)
	d := &DetectedLayout{Encoding: cs.name, charset: cs, part: !whole, mayHavePlainLines: opts.Format == ""}
	wholeLines := text
	if !whole {
		wholeLines = text[:bytes.LastIndexByte(text, '\n')+1]
	}
	mayBeLog := opts.Format == "" || opts.Format.IsLog() || (opts.Format == JSONL && !opts.Plain)
	if mayBeLog && !opts.KeepPrefixes {
		d.wrapping = detectWrapping(wholeLines, &opts)
	}
	if d.wrapping.time == dockerRecord && opts.Format == JSONL {
		opts.Format = "" // that is the format of Docker's records, and says nothing about the container's lines
	}
	content := text
	if d.IsContainerLog() {
		content = d.wrapping.unwrap(wholeLines)
	} else {
		d.list = opts.Format == JSONL && isNotJSONLines(text)
	}
	if opts.Format, err = formatFromContent(name, content, whole, d.wrapping, &opts); err != nil {
		return nil, err
	}
	d.Format, d.log = opts.Format, opts.Format.IsLog() || d.IsContainerLog()
	if !d.list {
		text = wholeLines
	}
	if len(bytes.TrimSpace(text)) == 0 && whole {
		return nil, emptyFileError(name)
	}
	err = d.detectColumns(name, text, content, &opts)
	// A wrong encoding may be the cause of any error here. The check of the rows comes too late for that, and does not see a header.
	if (err != nil && opts.Encoding == "") || cs.check([]byte(strings.Join(d.names, ","))) != nil {
		if bad := cs.check(wholeLines); bad != nil {
			return nil, bad.toInputError(name, wholeLines, 1)
		}
	}
	if err != nil {
		return nil, err
	}
	d.part = false
	return d, nil
}

// detectColumns detects all that follows from the format. content is text without a container's prefixes.
func (d *DetectedLayout) detectColumns(name string, text, content []byte, opts *Options) (err error) {
	switch opts.Format {
	case CSV, TSV:
		err = d.detectDialectAndHeader(name, text, !d.part, opts)
	case Syslog:
		if isJournalAsSyslog(content, opts) {
			d.Warnings = append(d.Warnings, "the journal's entries are read as syslog; --format jsonl reads all their fields")
		}
		err = d.assumeYear(name, text, opts, syslogStampOf)
	case GeneralLog:
		err = d.detectGeneralLayout(name, text, opts)
	case JSONL, Logfmt:
		d.timeKey = d.detectTimeKey(text, opts)
	}
	if err != nil {
		return err
	}
	if form := d.general.timeForm; opts.Dates == YearFirst && (form == nil || !slices.Contains(form.possibleDateOrders, YearFirst)) {
		return tidemill.Invalid("%s is no log with dates such as 24/01/31", "leave --dates ymd out", name)
	}
	d.beginning = d.begin(text)
	if err = d.inferColumnTypes(name, text, opts); err != nil && d.Rows == 0 && d.part {
		return &sampleTooShortError{err}
	}
	return err
}

// begin returns a hash of the file's first lines, up to and including its first row, and sets d.firstLines.
func (d *DetectedLayout) begin(text []byte) uint64 {
	lines := 1
	if d.Dialect != nil {
		lines += d.Dialect.Skip + boolToInt(d.Dialect.Header) + boolToInt(d.Dialect.Units)
	}
	if d.list {
		s := &jsonScanner{l: lineReaderForText(text, len(text)), list: true}
		_ = s.nextListObject() // a malformed element is reported later, when the rows are read
		return max(xxh3.Hash(s.raw), 1)
	}
	if d.Format == Zeek { // all logs of Zeek have the same first line
		s := &logScanner{logLines: logLines{reader: lineReaderForText(text, len(text))}, parser: newZeekParser()}
		_ = s.scan() // a malformed row is reported later, when the rows are read
		return max(xxh3.Hash(s.recordText), 1)
	}
	for rest := text; lines > 0 && len(rest) > 0; {
		var line []byte
		line, rest, _ = bytes.Cut(rest, []byte{'\n'})
		if line = bytes.TrimSpace(line); len(line) > 0 || d.Dialect != nil && lines > 2 {
			d.firstLines = append(append(d.firstLines, line...), '\n')
			lines--
		}
	}
	return max(xxh3.Hash(d.firstLines), 1)
}

// sampleTooShortError means that a sample ends before its first row is complete.
type sampleTooShortError struct{ err error }

func (e *sampleTooShortError) Error() string { return e.err.Error() }
func (e *sampleTooShortError) Unwrap() error { return e.err }

// detectDialectAndHeader detects the dialect and the header of a CSV or TSV file.
func (d *DetectedLayout) detectDialectAndHeader(name string, text []byte, whole bool, opts *Options) error {
	f := chooseDialect(text, whole, opts.Format, opts.MaxLine)
	if len(f.recs) == 0 {
		return emptyFileError(name)
	}
	head, body := f.recs[f.top], f.recs[f.top+1:]
	f.d.Skip = head.line - 1
	f.d.Header = !opts.NoHeader
	if f.d.Header && !opts.Header && !areKnownColumnNames(head.fields, opts) {
		why, sure := whyNotHeader(head, body)
		if why != "" && (!sure || len(opts.Types)+len(opts.Columns) > 0 || opts.Schema != nil) {
			return &tidemill.InputError{
				Place: tidemill.Place{File: name, Line: head.line}, What: "the first line may be a row or the header: " + why,
				Remedy: "use --no-header if it is a row, --header if it names the columns",
			}
		}
		if why != "" {
			f.d.Header = false
			d.Warnings = append(d.Warnings, fmt.Sprintf("the first line is a row, not a header: %s; use --header to override", why))
		}
	}
	if f.d.Header && hasUnitsRow(body) {
		f.d.Units, d.units = true, body[0].fields
		d.Warnings = append(d.Warnings, fmt.Sprintf("line %d holds the columns' units, and is skipped", body[0].line))
	}
	if f.d.Short {
		d.Warnings = append(d.Warnings, "some rows lack their last fields, which are read as empty")
	}
	d.Dialect, d.Separator = &f.d, string(f.d.Separator)
	if f.top > 0 {
		d.Warnings = append(d.Warnings, fmt.Sprintf("the lines above line %d are not part of the table, and are skipped", head.line))
	}
	if n := len(head.fields); n > rows.MaxColumns {
		return tooManyColumnsError(name, n) // fail early, before the costly per-column work
	}
	var err error
	d.names, err = d.readHeader(name, text, body, opts)
	return err
}

func tooManyColumnsError(name string, n int) error {
	return &tidemill.InputError{
		Place: tidemill.Place{File: name}, What: fmt.Sprintf("the file has %d columns, more than %d", n, rows.MaxColumns), Remedy: "put wide features into list columns",
	}
}

// readHeader reads the names of the columns.
func (d *DetectedLayout) readHeader(name string, text []byte, body []sampledRecord, opts *Options) ([]string, error) {
	s := d.newCSVScanner(name, lineReaderForText(text, opts.MaxLine), opts)
	if err := s.skipPreamble(); err != nil {
		return nil, err
	}
	if err := s.scan(); err != nil {
		var f *recordError
		if errors.As(err, &f) {
			return nil, f.toInputError(name, s.raw, s.line)
		}
		return nil, err
	}
	if !d.Dialect.Header {
		var names []string
		for i := range s.fields {
			names = append(names, fmt.Sprintf("c%d", i))
		}
		return names, nil
	}
	names := make([]string, len(s.fields))
	for i, f := range s.fields {
		names[i] = string(trimSpaces(f))
	}
	names, warnings := makeNamesUnique(names, func(i int) bool { return isColumnEmpty(body, i) })
	d.Warnings = append(append(d.Warnings, warnings...), matchKnownNames(names, opts)...)
	for len(names) > 1 && names[len(names)-1] == "" {
		names = names[:len(names)-1]
	}
	return names, nil
}

// hasUnitsRow reports whether the first line below the header holds units, or dashes in their place. Such a line has no
// numbers or times, and has no plain words in text columns.
func hasUnitsRow(body []sampledRecord) bool {
	if len(body) < 2 {
		return false
	}
	units, dashes := 0, 0
	for i, cell := range body[0].fields {
		cell = strings.TrimSpace(cell)
		plain := strings.Trim(cell, "[]()")
		switch {
		case cell == "":
			continue
		case strings.Trim(cell, "-–—") == "":
			dashes++
			continue
		case unitNamedBy(cell) != "":
			units++
		}
		var e columnTypeEvidence
		for _, r := range body[1:] {
			if i < len(r.fields) {
				e.addText(bytes.TrimSpace([]byte(r.fields[i])))
			}
		}
		if t, _ := e.chooseType(); isNumberTimeOrBool(cell) || t.ID() == arrow.STRING && e.codes == 0 && plain == cell {
			return false
		}
	}
	return units > 0 || dashes > 0 && units+dashes == body[0].filled
}

// isColumnEmpty reports whether column i has no values in the records.
func isColumnEmpty(body []sampledRecord, i int) bool {
	for _, r := range body {
		if i < len(r.fields) && strings.TrimSpace(r.fields[i]) != "" {
			return false
		}
	}
	return len(body) > 0
}

// areKnownColumnNames reports whether every field is the name of a declared column or of a column of the topic.
func areKnownColumnNames(fields []string, opts *Options) bool {
	known := opts.knownColumnNames()
	for _, f := range fields {
		f, _ = known.Find(strings.TrimSpace(f))
		_, typed := opts.Types[f]
		described := slices.ContainsFunc(opts.Columns, func(c ColumnType) bool { return c.Name == f })
		if !typed && !described && (opts.Schema == nil || !opts.Schema.HasField(f)) {
			return false
		}
	}
	return len(fields) > 0
}

// whyNotHeader returns the reason why the first line looks like a row instead of a header, or "" if it looks like a header.
// The result sure is false if the evidence is too weak to decide without the user.
func whyNotHeader(head sampledRecord, body []sampledRecord) (why string, sure bool) {
	values := 0     // number of the first line's cells that fit the non-text type of their column
	numbers := true // whether the cells count 0, 1, 2, …, as generated column names do
	steps := map[float64]int{}
	last, before := 0.0, false
	for i, cell := range head.fields {
		v, err := strconv.ParseFloat(strings.TrimSpace(cell), 64)
		numbers = numbers && err == nil && (v == float64(i) || v == float64(i+1))
		if err == nil && before {
			steps[v-last]++
		}
		last, before = v, err == nil
		var col columnTypeEvidence
		for _, r := range body {
			if i < len(r.fields) {
				col.addText(bytes.TrimSpace([]byte(r.fields[i])))
			}
		}
		var own columnTypeEvidence
		own.addText(bytes.TrimSpace([]byte(cell)))
		t, _ := col.chooseType()
		fits := own.numbers
		switch {
		case cell == "" || len(body) == 0 || (t.ID() == arrow.STRING && col.codes == 0):
			continue
		case t.ID() == arrow.BOOL:
			fits = own.bools
		case t.ID() == arrow.TIMESTAMP:
			fits = own.times
		}
		if fits == 0 {
			return "", true
		}
		values++
	}
	equal := 0
	for _, n := range steps {
		equal = max(equal, n)
	}
	switch {
	case len(body) == 0 && slices.ContainsFunc(head.fields, isNumberTimeOrBool):
		return "it is the only line, and has numbers or times", true
	case len(body) == 0 || (numbers && len(head.fields) > 1):
		return "", true
	case values > 0 && len(steps) == 1 && equal > 1 && len(head.fields) > 3:
		return "its numbers increase in equal steps, as years in a header do", false
	case values > 0:
		return fmt.Sprintf("it has numbers or times where the rows have them (%s)", truncateText(strings.Join(head.fields, ", "))), true
	}
	again := 0
	for i, cell := range head.fields {
		for _, r := range body {
			if cell != "" && i < len(r.fields) && r.fields[i] == cell && !slices.Equal(r.fields, head.fields) {
				again++
				break
			}
		}
	}
	if 2*again > len(head.fields) {
		return fmt.Sprintf("its values recur in later rows (%s)", truncateText(strings.Join(head.fields, ", "))), len(body) > 9
	}
	return "", true
}

func truncateText(s string) string {
	const most = 60
	if r := []rune(s); len(r) > most {
		return string(r[:most]) + "…"
	}
	return s
}

// newCSVScanner returns a CSV scanner for the detected dialect.
func (d *DetectedLayout) newCSVScanner(name string, l *lineReader, opts *Options) *csvScanner {
	return &csvScanner{
		name: name, l: l, comma: d.Dialect.Separator, quotes: d.Dialect.Quotes, backslash: d.Dialect.Backslash, spaces: d.Dialect.Spaces,
		above: d.Dialect.Skip, header: d.Dialect.Header, units: d.Dialect.Units, names: d.names, trim: true, short: opts.FillShort || d.Dialect.Short, missing: opts.Missing,
	}
}

// newRecordScanner returns a scanner for the file's format, and makes l remove the file's prefixes.
func (d *DetectedLayout) newRecordScanner(name string, l *lineReader, opts *Options) recordScanner {
	l.wrapping, l.timeKey = d.wrapping, d.timeKey
	switch d.Format {
	case JSONL, Logfmt:
		s := &jsonScanner{name: name, l: l, skip: map[string]bool{}, list: d.list, part: d.part, logfmt: d.Format == Logfmt}
		s.isStored = func(name string) bool { return opts.stored[name] || (opts.Schema != nil && opts.Schema.HasField(name)) }
		for _, c := range opts.Columns {
			s.skip[c.Name] = c.Type == nil
		}
		for _, name := range d.leftOut {
			s.skip[name] = true
		}
		return s
	case LibSVM:
		return &svmScanner{name: name, l: l}
	case VW:
		return &vwScanner{name: name, l: l}
	case Syslog:
		s := &logScanner{logLines: logLines{reader: l}, opts: opts, layout: d, parser: &syslogParser{years: yearTracker{year: d.year}}}
		if !opts.existsUnconverted("message") { // joining would change the numbers of a topic's rows, and a model's answers
			s.continues = func(_ *logEntry, line []byte, _ linePrefix) bool { return isIndented(line) }
		}
		return s
	case GeneralLog:
		p := &freeFormLogParser{layout: d.general, yearTracker: yearTracker{year: d.year}}
		s := &logScanner{logLines: logLines{reader: l, continues: p.continues}, opts: opts, layout: d, parser: p}
		p.prefix = &s.prefix
		return s
	case AccessLog:
		return &logScanner{logLines: logLines{reader: l}, opts: opts, parser: &accessParser{dashIsMissing: opts.existsUnconverted("bytes")}}
	case Zeek:
		return &logScanner{logLines: logLines{reader: l}, opts: opts, parser: newZeekParser()}
	}
	return d.newCSVScanner(name, l, opts)
}

// inferColumnTypes infers the columns and their parsing settings from the sample.
func (d *DetectedLayout) inferColumnTypes(name string, text []byte, opts *Options) error {
	sc := d.newRecordScanner(name, lineReaderForText(text, opts.MaxLine), opts)
	if err := sc.begin(); err != nil {
		return errorBeforeFirstRow(name, sc, err)
	}
	in := newTypeInference(sc.columns(), opts.Types)
	if d.Dialect != nil {
		for i, n := range in.names {
			given := opts.specifiedColumnType(n)
			in.cols[i].mayBeText = given == nil || given.ID() == arrow.STRING
		}
	}
	var bad *tidemill.InputError // the first bad row
	for n := 0; n < opts.InferRows; n++ {
		err := sc.scan()
		if err == io.EOF {
			break
		}
		var f *recordError
		if err != nil && !errors.As(err, &f) {
			return wrapReadError(name, err)
		}
		raw, line := sc.record()
		if f == nil && d.Dialect == nil {
			f = d.charset.check(raw) // the names of members must be valid to become columns
		}
		if f == nil {
			f = sc.observe(in)
		}
		if f == nil || bad != nil && !f.fatal {
			continue
		}
		bad = f.toInputError(name, raw, line)
		if f.fatal {
			return bad
		}
	}
	d.Rows = in.rows
	if vw, ok := sc.(*vwScanner); ok {
		vw.addFeatureColumns(in)
	}
	if js, ok := sc.(*jsonScanner); ok && !js.logfmt {
		if js.nulls > 0 {
			d.Warnings = append(d.Warnings, "lines that are null are skipped")
		}
		in.dropNullObjectColumns(d.part || in.rows >= opts.InferRows)
		d.dropUnsupportedJSONMembers(in)
		if !opts.Plain { // the body of a request has too few rows to decide on the types of a log
			d.detectJSONLog(name, in.names)
		}
	}
	if d.Format == JSONL || d.Format.IsLog() {
		d.renameMembersToKnownColumns(in.names, opts)
	}
	if opts.Schema == nil && in.rows == 0 {
		if bad != nil {
			return bad
		}
		if opts.Empty && !d.part && areKnownColumnNames(sc.columns(), opts) {
			d.Warnings = append(d.Warnings, "the file has a header and no rows")
			return d.columns(name, in, opts)
		}
		what := "the file has no rows from which to infer its columns"
		if len(sc.columns()) > 0 {
			what = "the file has a header and no rows from which to infer its types"
		}
		return &tidemill.InputError{Place: tidemill.Place{File: name}, What: what, Remedy: "give a schema"}
	}
	return d.columns(name, in, opts)
}

func (d *DetectedLayout) columns(name string, in *typeInference, opts *Options) error {
	described := map[string]ColumnType{}
	for _, c := range opts.Columns {
		described[c.Name] = c
		if !slices.Contains(in.names, c.Name) {
			if d.Format == JSONL || d.Format == Logfmt {
				if c.Type == nil {
					continue
				}
				in.findOrAddColumn(c.Name) // add the declared column, because its JSON member may first appear after the sample
				continue
			}
			return unknownColumnError(name, c, in.names)
		}
	}
	separator := byte(0)
	if d.Dialect != nil {
		separator = d.Dialect.Separator
	}
	for i := range in.cols {
		in.cols[i].resolveUnit()
	}
	h := in.inferNotation(opts, separator)
	var fields []arrow.Field
	names := in.names
	in.names = nil
	for i, n := range names {
		e := &in.cols[i]
		t, why := e.chooseType()
		if special := d.logColumnType(n, e, opts); special != nil {
			t, why = special, ""
		}
		_, isDescribed := described[n]
		switch given := opts.specifiedColumnType(n); {
		case n == "" || isDescribed && described[n].Type == nil:
			if i < len(d.names) {
				d.names[i] = ""
			}
			continue
		case given != nil:
			t, why = given, ""
		}
		r, ambiguity := e.parseSettingsFor(t, h)
		if ambiguity != nil && opts.RejectAmbiguous && (separator != ';' || e.numbers == 0) { // between semicolons, even 1.234 is ambiguous
			r.exact = true
		} else if ambiguity != nil {
			return &tidemill.InputError{Place: tidemill.Place{File: name}, What: fmt.Sprintf("column %q: %s", n, ambiguity.what), Remedy: ambiguity.remedy}
		}
		r.lossless = !opts.hasUserDeclaredType(n)
		r.convertTo = d.baseUnitOf(n, t, e, opts)
		if d.log && r.unit != "" && e.quantity.hasUnambiguousUnit && arrow.IsFloating(t.ID()) && opts.existsUnconverted(n) {
			d.Warnings = append(d.Warnings, fmt.Sprintf("column %q is read in %s, because the topic or model records no unit for it", n, r.unit))
		}
		if d.log && t.ID() == arrow.TIMESTAMP && e.zoned > 0 && e.zoned < e.times && !opts.MixedTimesAsText {
			d.Warnings = append(d.Warnings, fmt.Sprintf("only some times in column %q have an offset from UTC; the others are read as UTC", n))
		}
		if isTime := t.ID() == arrow.TIMESTAMP; len(e.samples) > 0 && (isTime || opts.specifiedColumnType(n) == nil) {
			d.addWarning(zoneNoteForColumn(n, e.samples[0], isTime))
		}
		if opts.specifiedColumnType(n) == nil {
			if t.ID() == arrow.STRING && e.base64.LooksLikeEncodedDecimals() {
				d.Warnings = append(d.Warnings, numtext.Base64Notice(n))
			}
			if e.numbers > 0 && e.typ == nil && r.convertTo == "" && (t.ID() == arrow.INT64 || t.ID() == arrow.FLOAT64) {
				t = e.numberType(r.mark)
			}
			if opts.MixedTimesAsText && t.ID() == arrow.TIMESTAMP && e.zoned > 0 && e.zoned < e.times {
				t = arrow.BinaryTypes.String
			}
		}
		in.names = append(in.names, n)
		fields = append(fields, d.fieldWithUnitAndZone(i, n, t, e, &r, opts))
		d.readings = append(d.readings, r)
		d.Columns = append(d.Columns, Column{Name: n, Type: rows.TypeName(t), Samples: append([]string{}, e.samples...), Note: e.interpretationNote(t, r, why)})
	}
	if opts.Schema == nil && len(fields) == 0 {
		return tidemill.Invalid("the rows have no columns", "a column holds numbers, texts, times, or lists of numbers or texts")
	}
	d.schema = cmp.Or(opts.Schema, arrow.NewSchema(fields, nil))
	return nil
}

// interpretationNote returns a remark on how a column's values are interpreted, if they are not in a standard machine format.
func (e *columnTypeEvidence) interpretationNote(t arrow.DataType, r parseSettings, why string) string {
	if why != "" {
		return "text, since " + why
	}
	if r.convertTo != "" && arrow.IsFloating(t.ID()) {
		return "in " + string(r.convertTo)
	}
	var remarks []string
	if r.unit != "" {
		remarks = append(remarks, "in "+r.unit)
	}
	switch t.ID() {
	case arrow.INT64, arrow.FLOAT64, arrow.FLOAT32, arrow.INT32:
		if r.mark == ',' && e.comma+e.eitherComma > 0 {
			remarks = append(remarks, "decimal comma")
		} else if e.eitherComma > 0 {
			remarks = append(remarks, "commas between thousands")
		}
		if e.money > 0 {
			remarks = append(remarks, "amounts of money")
		}
		if e.percent > 0 && r.unit == "%" {
			remarks = append(remarks, "20% is 20")
		}
	case arrow.TIMESTAMP, arrow.DATE32:
		switch {
		case e.dayFirst+e.eitherOrder > 0 && r.order == DayFirst:
			remarks = append(remarks, "day first")
		case e.monthFirst+e.eitherOrder > 0 && r.order == MonthFirst:
			remarks = append(remarks, "month first")
		}
	default:
		return ""
	}
	if e.missing > 0 {
		remarks = append(remarks, "words such as NA are missing values")
	}
	if n := e.values - e.missing - max(e.numbers, e.times, e.bools); n > 0 && e.typ == nil {
		remarks = append(remarks, fmt.Sprintf("%d of %d values do not fit", n, e.values))
	}
	return strings.Join(remarks, "; ")
}
