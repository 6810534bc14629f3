package file

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
)

// # Irregular files
//
// A quirk with one plausible reading is accepted, and --check reports it. A quirk with two is refused, and the error shows both.
//
//   - a row of units or dashes below the header; group names above it: skipped
//   - a Total row before the end, an empty line or a repeated header: skipped if it has a column's sum, to 0.1 %. The sum must have two
//     addends, or ten if the row has other text. In a sheet, the label alone suffices, as formulas may lack results
//   - several sheets with the same column names, in any order: one table; sheets with other tables are refused
//   - a repeated header or byte-order mark, as cat *.csv leaves it: skipped
//   - a common unit after each number: numbers in the first value's unit
//   - a JSON array of objects, or objects over several lines: one row per object, streamed
//   - NaN in JSON; trailing commas and // lines: a missing value; ignored
//   - duplicate or empty column names: id, id_1; c3
//   - rows that lack their last fields: missing values if at least 5 % of rows do; otherwise refused, as is a row split by a line break
//   - a header without rows: no rows if the topic knows the columns; otherwise refused
//   - output of psql, mysql or sqlite; space-aligned columns: rows, without rulers, totals and row count
//   - 5. Januar 2024, 05-JAN-24 10.30.00 PM, 2024年1月5日, EST: times; an ambiguous zone (CST) stays text
//
// Rejected:
//   - Detecting the encoding. A wrong guess stores wrong text without an error. Ports of ICU's detector misjudged 15 of 26 short texts.
//   - Reading every quoted JSON number as a number. "01067" would lose its zero. A quoted field is a number only if all its values are
//     plain numbers in one notation.

// Dialect describes the syntax and layout of a CSV or TSV file.
type Dialect struct {
	Separator byte `json:"-"`
	// Quotes is true if fields may be quoted. A quote inside a field is doubled or, if Backslash is true, escaped with
	// a backslash.
	Quotes    bool `json:"quotes"`
	Backslash bool `json:"backslash,omitempty"`
	// Spaces is true if spaces around fields are padding.
	Spaces bool `json:"spaces,omitempty"`
	// Short is true if rows may omit trailing fields.
	Short bool `json:"short,omitempty"`
	// Skip is the number of lines above the header, or above the first row if there is no header.
	Skip int `json:"skip"`
	// Header is true if the first line after the skipped ones names the columns.
	Header bool `json:"header"`
	// Units is true if the line below the header holds the columns' units.
	Units bool `json:"units,omitempty"`
}

// sampledRecord holds the properties of a CSV record that dialect detection uses.
type sampledRecord struct {
	line    int // number of the line in which the record begins
	fields  []string
	filled  int  // number of fields that are not blank
	spaced  int  // number of non-empty fields after the first that begin with a space
	after   int  // number of non-empty fields after the first
	bad     bool // whether the record is malformed
	gap     bool // whether a blank line precedes the record
	comment bool // whether the record begins with #
}

// surveyed is the maximum number of records that dialect detection examines.
const surveyed = 300

// sampleRecords splits the beginning of text into records, using dialect d. If the text is only a part of the file, its last
// record is omitted.
func sampleRecords(text []byte, whole bool, d Dialect, maxLine int) []sampledRecord {
	s := &csvScanner{l: lineReaderForText(text, maxLine), comma: d.Separator, quotes: d.Quotes, backslash: d.Backslash, spaces: d.Spaces}
	for range d.Skip {
		if _, err := s.l.next(); err != nil && !errors.Is(err, errTooLong) {
			return nil
		}
	}
	var out []sampledRecord
	next := s.l.line + 1
	for len(out) < surveyed {
		err := s.scan()
		var f *recordError
		if err != nil && !errors.As(err, &f) {
			if !whole && err == io.EOF && len(out) > 1 {
				out = out[:len(out)-1]
			}
			return out
		}
		r := sampledRecord{line: s.line, bad: f != nil, gap: s.line > next, comment: len(s.raw) > 0 && s.raw[0] == '#'}
		for i, field := range s.fields {
			r.fields = append(r.fields, string(field))
			r.filled += boolToInt(len(bytes.TrimSpace(field)) > 0)
			if i > 0 && len(field) > 0 && f == nil {
				r.after++
				r.spaced += boolToInt(s.raw[s.starts[i]] == ' ')
			}
		}
		next = s.line + 1 + bytes.Count(s.raw, []byte{'\n'})
		out = append(out, r)
	}
	return out
}

// A csvDialectFit describes how well a CSV dialect parses a text.
type csvDialectFit struct {
	d     Dialect
	recs  []sampledRecord
	width int // number of fields in the table
	even  int // share of the records that have that many fields, in thousandths
	top   int // index of the record that is the header or the first row
}

func (f csvDialectFit) isBetterThan(than csvDialectFit) bool {
	const good = 900 // threshold in thousandths, which tolerates a few malformed rows
	if a, b := f.even >= good && f.width > 1, than.even >= good && than.width > 1; a != b {
		return a
	}
	if f.even >= good && than.even >= good && f.width > 1 && than.width > 1 && (f.top == 0) != (than.top == 0) {
		return f.top == 0 // a separator that splits the rows but not the first line is probably part of the values
	}
	if f.even >= good && than.even >= good && f.width != than.width {
		return f.width > than.width
	}
	return f.width > 1 && f.even > than.even+50
}

func measureDialectFit(text []byte, whole bool, d Dialect, maxLine int) csvDialectFit {
	f := csvDialectFit{d: d, recs: sampleRecords(text, whole, d, maxLine), width: 1}
	counts := map[int]int{}
	for _, r := range f.recs {
		if r.filled > 0 {
			counts[len(r.fields)]++
		}
	}
	most := 0
	for _, r := range f.recs { // on a tie, the width that occurs first wins
		if n := len(r.fields); counts[n] > most && r.filled > 0 {
			most, f.width = counts[n], n
		}
	}
	f.top = f.firstTableRecord()
	if len(f.recs) == 0 {
		return f
	}
	f.width = f.recs[f.top].fieldCount()
	all, even := 0, 0
	for _, r := range f.recs[f.top:] {
		if r.filled == 0 {
			continue
		}
		all++
		even += boolToInt(!r.bad && len(r.fields) >= f.width && r.fieldCount() <= f.width)
	}
	if all > 0 {
		f.even = 1000 * even / all
	}
	return f
}

// fieldCount returns the number of fields, not counting the empty ones that trailing separators produce.
func (r sampledRecord) fieldCount() int {
	for n := len(r.fields); n > 0; n-- {
		if strings.TrimSpace(r.fields[n-1]) != "" {
			return n
		}
	}
	return len(r.fields)
}

// margin returns the number of empty fields before the first value, as in a sheet whose table does not begin in column A.
func (r sampledRecord) margin() int {
	return slices.IndexFunc(r.fields, func(field string) bool { return strings.TrimSpace(field) != "" })
}

// firstTableRecord returns the index of the record that is the header or the first row. It skips comments, a title, or a block of
// lines that ends with a blank line.
func (f *csvDialectFit) firstTableRecord() int {
	if f.width < 2 {
		for i, r := range f.recs { // skip comments above a single column
			if !r.comment {
				if i > 0 && isNumberTimeOrBool(firstField(r)) && !strings.HasPrefix(firstField(f.recs[i-1]), "# ") {
					return i - 1 // a line such as #id is a column name, not a comment
				}
				return i
			}
		}
		return 0
	}
	top := 0
	for i, r := range f.recs {
		if i > 40 {
			break
		}
		switch {
		case r.filled == 0 || r.comment && (len(r.fields) != f.width || f.hasHeaderAt(i+1)) || r.filled == 1:
			continue // a blank line, a comment or a title; it is skipped only if a header follows
		case i+1 < len(f.recs) && r.filled < f.width && len(r.fields) != f.width && f.isFollowedByBlankLine(i):
			continue
		case f.isColumnGroupHeader(i), f.isInBlockAboveHeader(i):
			continue
		}
		top = i
		break
	}
	if top == 0 || len(f.recs[top].fields) < f.width-1 {
		return 0
	}
	if above := f.recs[top-1]; above.filled == 1 && above.margin() > f.recs[top].margin() && !f.recs[top].gap && !f.hasHeaderAt(top) {
		top-- // the line is a header whose first columns have no names
	}
	for _, r := range f.recs[:top] {
		if r.comment {
			return top
		}
	}
	for _, cell := range f.recs[top].fields {
		if isNumberTimeOrBool(cell) {
			return 0 // this record is not a header, so the lines above it are short rows, not a title
		}
	}
	return top
}

// hasMostlyTypedValues reports whether at least half of record i's fields are numbers, times or booleans.
func (f *csvDialectFit) hasMostlyTypedValues(i int) bool {
	n := 0
	for _, cell := range f.recs[i].fields {
		n += boolToInt(isNumberTimeOrBool(cell))
	}
	return 2*n >= len(f.recs[i].fields)
}

// isColumnGroupHeader reports whether record i names groups of columns, and the next record names the columns themselves.
func (f *csvDialectFit) isColumnGroupHeader(i int) bool {
	if i+2 >= len(f.recs) || slices.ContainsFunc(f.recs[i].fields, isNumberTimeOrBool) {
		return false
	}
	next := f.recs[i+1]
	return f.recs[i].filled < next.filled && next.margin()+next.filled == f.width && f.hasOnlyNamesAt(i+1)
}

// isInBlockAboveHeader reports whether record i is in a block such as "Region, North", which an empty row sets off from a wider
// header. A spreadsheet pads such lines to the width of the table.
func (f *csvDialectFit) isInBlockAboveHeader(i int) bool {
	widest := f.recs[i].filled
	for k := i + 1; k < len(f.recs) && k < i+20; k++ {
		r := f.recs[k]
		if (r.gap || f.recs[k-1].filled == 0) && r.filled > widest {
			return f.hasOnlyNamesAt(k)
		}
		widest = max(widest, r.filled)
	}
	return false
}

// hasOnlyNamesAt reports whether record i is a header, none of whose fields could be a number or a missing value.
func (f *csvDialectFit) hasOnlyNamesAt(i int) bool {
	isValue := func(cell string) bool { return isNumberTimeOrBool(cell) || isMissingValueMarker([]byte(cell)) }
	return f.hasHeaderAt(i) && !slices.ContainsFunc(f.recs[i].fields, isValue)
}

// hasHeaderAt reports whether the first non-comment record from index i on is a header. It is if it has text in a column
// where the next record has a number, time or boolean.
func (f *csvDialectFit) hasHeaderAt(i int) bool {
	var head []string
	for _, r := range f.recs[i:] {
		switch {
		case r.comment:
		case head == nil:
			head = r.fields
		default:
			for k := range min(len(head), len(r.fields)) {
				if isNumberTimeOrBool(r.fields[k]) && !isNumberTimeOrBool(head[k]) {
					return true
				}
			}
			return false
		}
	}
	return false
}

// isFollowedByBlankLine reports whether a blank line or an empty record occurs shortly after record i, before the table begins.
func (f *csvDialectFit) isFollowedByBlankLine(i int) bool {
	for k := i + 1; k < len(f.recs) && k < i+20; k++ {
		if len(f.recs[k].fields) == f.width && f.recs[k].filled > 1 && !f.recs[k].gap {
			return false
		}
		if f.recs[k].gap || f.recs[k].filled == 0 {
			return true
		}
	}
	return false
}

func firstField(r sampledRecord) string {
	if len(r.fields) == 0 {
		return ""
	}
	return r.fields[0]
}

// isNumberTimeOrBool reports whether cell is a number, a time or a boolean. Headers contain none of these.
func isNumberTimeOrBool(cell string) bool {
	var e columnTypeEvidence
	e.addText(bytes.TrimSpace([]byte(cell)))
	return e.numbers+e.times+e.bools > 0
}

// separators lists the separators to try, after the format's default.
const separators = ",;\t|"

// chooseDialect returns the dialect that parses text best. It prefers a separator that gives the header and the rows
// the same number of fields, and among those the one with the most fields.
func chooseDialect(text []byte, whole bool, format Format, maxLine int) csvDialectFit {
	standard := Dialect{Separator: ',', Quotes: true}
	if format == TSV {
		standard = Dialect{Separator: '\t'}
	}
	line, _, _ := bytes.Cut(text, []byte{'\n'})
	if line = bytes.Trim(line, "\"\r"); len(line) == 5 && strings.EqualFold(string(line[:4]), "sep=") {
		declared := Dialect{Separator: line[4], Quotes: true, Skip: 1} // Excel's sep= line names the separator
		return refineDialect(text, whole, measureDialectFit(text, whole, declared, maxLine), maxLine)
	}
	best := measureDialectFit(text, whole, standard, maxLine)
	for _, sep := range []byte(separators) {
		if sep == standard.Separator {
			continue
		}
		if f := measureDialectFit(text, whole, Dialect{Separator: sep, Quotes: true}, maxLine); f.isBetterThan(best) {
			best = f
		}
	}
	if best.width > 1 {
		return refineDialect(text, whole, best, maxLine)
	}
	// Try space-aligned columns, as some databases print them.
	if f := measureDialectFit(text, whole, Dialect{Separator: ' '}, maxLine); f.even == 1000 && f.width > 2 && len(f.recs) > f.top+1 && f.hasHeaderAt(f.top) && (bytes.Contains(text, []byte("  ")) || f.hasMostlyTypedValues(f.top+1)) {
		return f
	}
	for _, sep := range []byte(separators) {
		if f := measureDialectFit(text, whole, Dialect{Separator: sep, Quotes: best.d.Quotes}, maxLine); f.isPaddedSingleColumn() {
			return refineDialect(text, whole, f, maxLine)
		}
	}
	for _, r := range best.recs {
		if len(r.fields) > 1 { // the file has one column whose values contain the separator, so use no separator
			best = measureDialectFit(text, whole, Dialect{Quotes: best.d.Quotes}, maxLine)
			break
		}
	}
	return refineDialect(text, whole, best, maxLine)
}

// isPaddedSingleColumn reports whether the text has one column, followed in every record by the same number of empty fields. Spreadsheets export
// unused columns that way.
func (f *csvDialectFit) isPaddedSingleColumn() bool {
	return len(f.recs) > 1 && len(f.recs[0].fields) > 1 && !slices.ContainsFunc(f.recs, func(r sampledRecord) bool {
		return r.bad || len(r.fields) != len(f.recs[0].fields) || r.filled > 0 && r.fieldCount() > 1
	})
}

// refineDialect detects the remaining options for the chosen separator: quotes in a TSV file, spaces after separators, and
// backslashes before quotes.
func refineDialect(text []byte, whole bool, f csvDialectFit, maxLine int) csvDialectFit {
	if !f.d.Quotes && bytes.IndexByte(text, '"') >= 0 {
		d := f.d
		d.Quotes = true
		// Enable quotes only if all of them are balanced, and they either improve the fit or enclose whole fields.
		if g := measureDialectFit(text, whole, d, maxLine); !hasMalformedRecord(g.recs) && (g.even > f.even || g.even == f.even && hasQuotedFields(f.recs)) {
			f = g
		}
	}
	if f.width > 1 && hasSpacedSeparators(f.recs[f.top:]) {
		d := f.d
		d.Spaces = true
		f = measureDialectFit(text, whole, d, maxLine)
	}
	if f.d.Quotes && hasMalformedRecord(f.recs) && bytes.Contains(text, []byte(`\"`)) {
		d := f.d
		d.Backslash = true
		if g := measureDialectFit(text, whole, d, maxLine); g.even > f.even {
			f = g
		}
	}
	f.d.Short = f.width > 2 && f.hasShortRows()
	return f
}

// hasShortRows reports whether rows regularly omit their trailing fields. It returns false if two adjacent short rows add up
// to one full row, which indicates a line break inside a field.
func (f *csvDialectFit) hasShortRows() bool {
	all, short, before := 0, 0, 0
	for _, r := range f.recs[f.top:] {
		n := len(r.fields)
		switch {
		case r.filled == 0:
			continue
		case r.bad || r.fieldCount() > f.width || n < f.width && before+n == f.width+1:
			return false
		case n < f.width:
			short, before = short+1, n
		default:
			before = 0
		}
		all++
	}
	return short > 1 && 20*short >= all
}

func hasMalformedRecord(recs []sampledRecord) bool {
	return slices.ContainsFunc(recs, func(r sampledRecord) bool { return r.bad })
}

// hasQuotedFields reports whether some field is enclosed in quotes, and no field has an opening quote without a closing one.
func hasQuotedFields(recs []sampledRecord) bool {
	some := false
	for _, r := range recs {
		for _, s := range r.fields {
			if !strings.HasPrefix(s, `"`) {
				continue
			}
			if len(s) < 2 || !strings.HasSuffix(s, `"`) {
				return false
			}
			some = true
		}
	}
	return some
}

// hasSpacedSeparators reports whether every separator is followed by a space.
func hasSpacedSeparators(recs []sampledRecord) bool {
	apart, after := 0, 0
	for _, r := range recs {
		apart, after = apart+r.spaced, after+r.after
	}
	return after > 0 && apart == after
}
