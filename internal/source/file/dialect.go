package file

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
)

// Dialect is how a csv or tsv is written.
type Dialect struct {
	Separator byte `json:"-"`
	// Quotes: fields may be quoted, a quote within them being written twice, or after a backslash
	// with Backslash.
	Quotes    bool `json:"quotes"`
	Backslash bool `json:"backslash,omitempty"`
	// Spaces around fields belong to the file's looks.
	Spaces bool `json:"spaces,omitempty"`
	// Short: rows may lack their last fields.
	Short bool `json:"short,omitempty"`
	// Skip is how many lines stand above the header, or above the first row where there is none.
	Skip int `json:"skip"`
	// Header: the first line after them names the columns.
	Header bool `json:"header"`
	// Units: the line under the header says what the columns are measured in.
	Units bool `json:"units,omitempty"`
	// Until is the line that the table ends before, where totals stand below it; 0: it has none.
	Until int `json:"until,omitempty"`
}

// record is what the choice of a dialect looks at of a record.
type record struct {
	line   int // where it begins
	fields []string
	filled int  // fields that hold something
	apart  int  // of those after the first one, how many have a space before them
	after  int  // how many there are after the first one
	bad    bool // it cannot be taken apart
	gap    bool // an empty line stands above it
	aside  bool // it begins with #
}

// surveyed is how many records a dialect is chosen by.
const surveyed = 300

// survey takes text apart as d says. The last line of a text that goes on elsewhere is left out.
func survey(text []byte, whole bool, d Dialect, maxLine int) []record {
	s := &csvScanner{l: linesOf(text, maxLine), comma: d.Separator, quotes: d.Quotes, backslash: d.Backslash, spaces: d.Spaces}
	for range d.Skip {
		if _, err := s.l.next(); err != nil && !errors.Is(err, errTooLong) {
			return nil
		}
	}
	var out []record
	next := s.l.line + 1
	for len(out) < surveyed {
		err := s.scan()
		var f *fault
		if err != nil && !errors.As(err, &f) {
			if !whole && err == io.EOF && len(out) > 1 {
				out = out[:len(out)-1]
			}
			return out
		}
		r := record{line: s.line, bad: f != nil, gap: s.line > next, aside: len(s.raw) > 0 && s.raw[0] == '#'}
		for i, field := range s.fields {
			r.fields = append(r.fields, string(field))
			r.filled += one(len(bytes.TrimSpace(field)) > 0)
			if i > 0 && len(field) > 0 && f == nil {
				r.after++
				r.apart += one(s.raw[s.starts[i]] == ' ')
			}
		}
		next = s.line + 1 + bytes.Count(s.raw, []byte{'\n'})
		out = append(out, r)
	}
	return out
}

// fit is how well a dialect takes a text apart.
type fit struct {
	d     Dialect
	recs  []record
	width int // fields that most records have
	even  int // records of that many, in thousands of all
	top   int // record that the header, or the first row, is
}

func (f fit) better(than fit) bool {
	const good = 900 // a few rows may be malformed
	if a, b := f.even >= good && f.width > 1, than.even >= good && than.width > 1; a != b {
		return a
	}
	if f.even >= good && than.even >= good && f.width > 1 && than.width > 1 && (f.top == 0) != (than.top == 0) {
		return f.top == 0 // what separates the rows alone stands within texts
	}
	if f.even >= good && than.even >= good && f.width != than.width {
		return f.width > than.width
	}
	return f.width > 1 && f.even > than.even+50
}

func measure(text []byte, whole bool, d Dialect, maxLine int) fit {
	f := fit{d: d, recs: survey(text, whole, d, maxLine), width: 1}
	counts := map[int]int{}
	for _, r := range f.recs {
		if r.filled > 0 {
			counts[len(r.fields)]++
		}
	}
	most := 0
	for _, r := range f.recs { // of equally many, the width that comes first
		if n := len(r.fields); counts[n] > most && r.filled > 0 {
			most, f.width = counts[n], n
		}
	}
	f.top = f.head()
	if len(f.recs) == 0 {
		return f
	}
	f.width = f.recs[f.top].width()
	all, even := 0, 0
	for _, r := range f.recs[f.top:] {
		if r.filled == 0 {
			continue
		}
		all++
		even += one(!r.bad && len(r.fields) >= f.width && r.width() <= f.width)
	}
	if all > 0 {
		f.even = 1000 * even / all
	}
	return f
}

// width is the number of fields without the empty ones at the end, which separators at the end of lines make.
func (r record) width() int {
	for n := len(r.fields); n > 0; n-- {
		if strings.TrimSpace(r.fields[n-1]) != "" {
			return n
		}
	}
	return len(r.fields)
}

// head returns which record is the header or the first row: above it there may be comments, a
// title, or a block of other lines that an empty one sets apart.
func (f *fit) head() int {
	if f.width < 2 {
		for i, r := range f.recs { // comments above a single column
			if !r.aside {
				if i > 0 && valueLike(first(r)) && !strings.HasPrefix(first(f.recs[i-1]), "# ") {
					return i - 1 // #id is a name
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
		case r.filled == 0 || r.aside && (len(r.fields) != f.width || f.headed(i+1)) || r.filled == 1 && first(r) != "":
			continue // a title, if a header follows
		case i+1 < len(f.recs) && r.filled < f.width && len(r.fields) != f.width && f.apart(i):
			continue
		case f.groups(i):
			continue
		}
		top = i
		break
	}
	if top == 0 || len(f.recs[top].fields) < f.width-1 {
		return 0
	}
	for _, r := range f.recs[:top] {
		if r.aside {
			return top
		}
	}
	for _, cell := range f.recs[top].fields {
		if valueLike(cell) {
			return 0 // it is no header: then what stands above it is a row, if a short one
		}
	}
	return top
}

// valued reports that half of record i's fields or more are numbers or times.
func (f *fit) valued(i int) bool {
	n := 0
	for _, cell := range f.recs[i].fields {
		n += one(valueLike(cell))
	}
	return 2*n >= len(f.recs[i].fields)
}

// groups reports that record i names groups of columns, and the next one the columns themselves.
func (f *fit) groups(i int) bool {
	if i+2 >= len(f.recs) || f.recs[i].filled == f.width || f.recs[i+1].filled != f.width || !f.headed(i+1) {
		return false
	}
	for k, cell := range f.recs[i+1].fields {
		if valueLike(cell) || noValue([]byte(cell)) || k < len(f.recs[i].fields) && valueLike(f.recs[i].fields[k]) {
			return false
		}
	}
	return true
}

// headed reports that the next record without # is a header: it has none of the values that stand below it.
func (f *fit) headed(i int) bool {
	var head []string
	for _, r := range f.recs[i:] {
		switch {
		case r.aside:
		case head == nil:
			head = r.fields
		default:
			for k := range min(len(head), len(r.fields)) {
				if valueLike(r.fields[k]) && !valueLike(head[k]) {
					return true
				}
			}
			return false
		}
	}
	return false
}

// apart reports that an empty line or record follows one of the few records from i on, and the table after it.
func (f *fit) apart(i int) bool {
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

func first(r record) string {
	if len(r.fields) == 0 {
		return ""
	}
	return r.fields[0]
}

// valueLike reports a number or a time: a header has none.
func valueLike(cell string) bool {
	var e evidence
	e.text(bytes.TrimSpace([]byte(cell)))
	return e.numbers+e.times+e.bools > 0
}

// separators that are tried, the usual one before them.
const separators = ",;\t|"

// chooseDialect returns the dialect that takes text apart best: the one whose separator gives the header and the
// rows the same number of fields, and the most of them.
func chooseDialect(text []byte, whole bool, format Format, maxLine int) fit {
	usual := Dialect{Separator: ',', Quotes: true}
	if format == TSV {
		usual = Dialect{Separator: '\t'}
	}
	line, _, _ := bytes.Cut(text, []byte{'\n'})
	if line = bytes.Trim(line, "\"\r"); len(line) == 5 && strings.EqualFold(string(line[:4]), "sep=") {
		told := Dialect{Separator: line[4], Quotes: true, Skip: 1} // a line for Excel
		return refine(text, whole, measure(text, whole, told, maxLine), maxLine)
	}
	best := measure(text, whole, usual, maxLine)
	for _, sep := range []byte(separators) {
		if sep == usual.Separator {
			continue
		}
		if f := measure(text, whole, Dialect{Separator: sep, Quotes: true}, maxLine); f.better(best) {
			best = f
		}
	}
	if best.width > 1 {
		return refine(text, whole, best, maxLine)
	}
	// Columns of fixed widths, as some databases print them.
	if f := measure(text, whole, Dialect{Separator: ' '}, maxLine); f.even == 1000 && f.width > 2 && len(f.recs) > f.top+1 && f.headed(f.top) && (bytes.Contains(text, []byte("  ")) || f.valued(f.top+1)) {
		return f
	}
	for _, sep := range []byte(separators) {
		if f := measure(text, whole, Dialect{Separator: sep, Quotes: best.d.Quotes}, maxLine); f.padded() {
			return refine(text, whole, f, maxLine)
		}
	}
	for _, r := range best.recs {
		if len(r.fields) > 1 { // the only column may have what separates others
			best = measure(text, whole, Dialect{Quotes: best.d.Quotes}, maxLine)
			break
		}
	}
	return refine(text, whole, best, maxLine)
}

// padded reports whether the text has one column, followed in every record by the same number of empty fields. Spreadsheets export
// unused columns that way.
func (f *fit) padded() bool {
	return len(f.recs) > 1 && len(f.recs[0].fields) > 1 && !slices.ContainsFunc(f.recs, func(r record) bool {
		return r.bad || len(r.fields) != len(f.recs[0].fields) || r.filled > 0 && r.width() > 1
	})
}

// refine tries what goes with the separator that was chosen: quotes in a tsv, spaces after separators,
// backslashes before quotes.
func refine(text []byte, whole bool, f fit, maxLine int) fit {
	if !f.d.Quotes && bytes.IndexByte(text, '"') >= 0 {
		d := f.d
		d.Quotes = true
		// Each quote at a field's beginning has to have one at its end; that there are any has to say something.
		if g := measure(text, whole, d, maxLine); !anyBad(g.recs) && (g.even > f.even || g.even == f.even && quoted(f.recs)) {
			f = g
		}
	}
	if f.width > 1 && spaced(f.recs[f.top:]) {
		d := f.d
		d.Spaces = true
		f = measure(text, whole, d, maxLine)
	}
	if f.d.Quotes && anyBad(f.recs) && bytes.Contains(text, []byte(`\"`)) {
		d := f.d
		d.Backslash = true
		if g := measure(text, whole, d, maxLine); g.even > f.even {
			f = g
		}
	}
	f.d.Short = f.width > 2 && f.short()
	return f
}

// short reports that rows lack their last fields as a habit of the program that wrote them. Two rows that would make one
// are something else: a line was broken within a field.
func (f *fit) short() bool {
	all, short, before := 0, 0, 0
	for _, r := range f.recs[f.top:] {
		n := len(r.fields)
		switch {
		case r.filled == 0:
			continue
		case r.bad || r.width() > f.width || n < f.width && before+n == f.width+1:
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

func anyBad(recs []record) bool {
	return slices.ContainsFunc(recs, func(r record) bool { return r.bad })
}

// quoted reports that some field stands in quotes, and none has a quote at one end alone.
func quoted(recs []record) bool {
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

// spaced reports that each separator has a space after it.
func spaced(recs []record) bool {
	apart, after := 0, 0
	for _, r := range recs {
		apart, after = apart+r.apart, after+r.after
	}
	return after > 0 && apart == after
}
