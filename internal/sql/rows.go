package sql

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/expr"
	"github.com/tidemill/tidemill/internal/join"
)

// rowsEnd is behind the name of a model whose labels come later, in that of the topic that it learns from, and of the pipe that fills it.
const rowsEnd = ".rows"

// Rows are what a model learns from whose labels come later: the rows of Topic with their settled labels, in a topic of their own.
type Rows struct {
	Name  string // of that topic, and of the pipe that fills it
	Topic string // with the events
	Label string // column
	SQL   string // the pipe

	Within   time.Duration // how long after its row a label may come
	Time     string        // column with a row's event time
	Function join.Function // gives the label its type

	t     *Translation
	parts []copied
}

// copied is a part of Rows.SQL that stands in the statement too.
type copied struct{ from, to, at int }

// Rows returns what fills the topic that the job reads; nil where that is there by itself.
func (t *Translation) Rows() *Rows {
	if t.rows != nil {
		t.rows.t = t
	}
	return t.rows
}

// LabelsLater reports whether a statement is a model whose labels come later, in another topic.
func LabelsLater(data []byte, file string) bool {
	t, err := Translate(data, file)
	return err == nil && t.rows != nil
}

// late returns the item whose label comes later, or nil.
func (r *reader) late(s *statement) *item {
	if i := slices.IndexFunc(s.items, func(it item) bool { return it.late != nil }); i >= 0 {
		return &s.items[i]
	}
	return nil
}

// ofRows reports whether an option says how rows get their labels, ofBoth whether the job has to know of it too.
func ofRows(o *option) bool {
	path := strings.Join(o.path, ".")
	return path == AtSilence || path == "stream.from" || path == "stream.offsets" || ofBoth(o)
}

func ofBoth(o *option) bool { return strings.Join(o.path, ".") == "time.max_out_of_order" }

// rowsOf writes the pipe of a model whose label comes later.
func (r *reader) rowsOf(s *statement) *Rows {
	it := r.late(s)
	if it == nil {
		return nil
	}
	rows := &Rows{Name: s.model.text + rowsEnd, Topic: s.topic.text, Label: it.name.text, Within: it.late.Within, Time: it.late.RowTime, Function: it.late.Query.Function}
	var b strings.Builder
	add := func(from, to int) {
		text := strings.TrimSpace(r.text[from:to])
		rows.parts = append(rows.parts, copied{b.Len(), b.Len() + len(text), from})
		b.WriteString(text)
	}
	b.WriteString("INSERT INTO " + expr.Quote(rows.Name))
	open := " WITH ("
	for i := range s.options {
		if o := &s.options[i]; ofRows(o) {
			b.WriteString(open)
			add(o.at, o.to)
			open = ", "
		}
	}
	if open == ", " {
		b.WriteString(")")
	}
	b.WriteString("\nSELECT *, ")
	add(it.at, it.to)
	b.WriteString(" AS " + expr.Quote(it.name.text) + "\n")
	add(s.source[0], s.source[1])
	rows.SQL = b.String()
	return rows
}

// Text returns a text that names places of the pipe with those of the statement.
func (w *Rows) Text(text string) string {
	places := regexp.MustCompile(regexp.QuoteMeta(w.t.file) + `:(\d+):(\d+)`)
	return places.ReplaceAllStringFunc(text, func(s string) string {
		m := places.FindStringSubmatch(s)
		line, _ := strconv.Atoi(m[1])
		column, _ := strconv.Atoi(m[2])
		at := offset(w.SQL, line, column)
		for _, p := range w.parts {
			if at >= p.from && at < p.to {
				return placeOf(w.t.file, w.t.text, p.at+at-p.from).String()
			}
		}
		return placeOf(w.t.file, w.t.text, 0).String()
	})
}

// Located returns an error with its places in the statement.
func (w *Rows) Located(err error) error {
	if err == nil {
		return nil
	}
	return &located{w.Text(err.Error()), err}
}

// offset is expr.Position the other way round.
func offset(text string, line, column int) int {
	at := 0
	for ; line > 1; line-- {
		next := strings.IndexByte(text[at:], '\n')
		if next < 0 {
			return len(text)
		}
		at += next + 1
	}
	for i := range text[at:] {
		if column--; column == 0 {
			return at + i
		}
	}
	return len(text)
}
