package sql

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/lookup"
)

// rowsEnd is appended to the name of a model with delayed labels or joins, to name its training topic and the pipe that fills
// it.
const rowsEnd = ".rows"

// LabelJoinName returns the name of the pipe that joins the labels and tables of a model, and of the topic that it fills.
func LabelJoinName(model string) string { return model + rowsEnd }

// Rows describes the training topic of a model with delayed labels or joins. A pipe fills it with the rows of Topic, joined with
// their final labels and the columns of other topics.
type Rows struct {
	Name  string // name of the training topic, and of the pipe that fills it
	Topic string // name of the topic with the original events
	Label string // name of the label column; "" if the rows have their labels
	SQL   string // the pipe's statement

	Within   time.Duration // how long after its row a label may come
	Time     string        // name of the column with a row's event time
	Function join.Function // join function, which determines the label's type

	t     *Translation
	parts []copiedStatementRange
}

// copiedStatementRange records that the bytes [from, to) of Rows.SQL were copied from the original statement, where they begin at
// offset at.
type copiedStatementRange struct{ from, to, at int }

// Rows describes the pipe that fills the job's training topic. It returns nil if the job needs none.
func (t *Translation) Rows() *Rows {
	if t.rows != nil {
		t.rows.t = t
	}
	return t.rows
}

// findDelayedLabelItem returns the item of the SELECT list that is a delayed label, or nil if there is none.
func (r *parser) findDelayedLabelItem(s *statement) *selectItem {
	if i := slices.IndexFunc(s.items, func(it selectItem) bool { return it.late != nil }); i >= 0 {
		return &s.items[i]
	}
	return nil
}

// isLabelJoinOption reports whether an option belongs to the pipe that joins rows with their labels. appliesToJobAndLabelJoin reports whether the
// job needs it too.
func isLabelJoinOption(o *parsedWithOption) bool {
	path := strings.Join(o.path, ".")
	return path == AtSilence || path == "stream.from" || path == "stream.offsets" || strings.HasPrefix(path+".", "stream.kafka.") || appliesToJobAndLabelJoin(o)
}

func appliesToJobAndLabelJoin(o *parsedWithOption) bool {
	return slices.Contains([]string{"time.max_out_of_order", "time.zone"}, strings.Join(o.path, "."))
}

// needsRowsPipe reports whether a model has a delayed label or joins.
func (r *parser) needsRowsPipe(s *statement) bool {
	return r.findDelayedLabelItem(s) != nil || len(s.lookups()) > 0
}

// readsOtherRows reports whether a model has a window, a history or dedup, or an option that can give it one. These must count the rows
// whose label is unknown too, as replicas do.
func (s *statement) readsOtherRows() bool {
	return slices.ContainsFunc(s.items, func(it selectItem) bool { return it.over != nil }) || slices.ContainsFunc(s.options, func(o parsedWithOption) bool {
		return slices.Contains([]string{"dedup", "columns", "recommend", "anomalies"}, o.path[0])
	})
}

// generateRowsPipe generates the pipe for a model with a delayed label or joins. It returns nil for other models.
func (r *parser) generateRowsPipe(s *statement) *Rows {
	if !r.needsRowsPipe(s) {
		return nil
	}
	rows := &Rows{Name: s.model.text + rowsEnd, Topic: s.topic.text}
	if it := r.findDelayedLabelItem(s); it != nil {
		rows.Label, rows.Within, rows.Time, rows.Function = it.name.text, it.late.Within, it.late.RowTime, it.late.Query.Function
	}
	var b strings.Builder
	add := func(from, to int) {
		text := strings.TrimSpace(r.text[from:to])
		rows.parts = append(rows.parts, copiedStatementRange{b.Len(), b.Len() + len(text), from})
		b.WriteString(text)
	}
	b.WriteString("INSERT INTO " + expr.QuoteIdentifier(rows.Name))
	open := " WITH ("
	for i := range s.options {
		if o := &s.options[i]; isLabelJoinOption(o) {
			b.WriteString(open)
			add(o.at, o.to)
			open = ", "
		}
	}
	if at := s.eventTimeForPlainJoins(); at != "" {
		b.WriteString(open + "time.column = " + expr.QuoteText(at))
		open = ", "
	}
	if rows.Label != "" && s.readsOtherRows() {
		b.WriteString(open + AtUnknown + " = 'null'")
		open = ", "
	}
	if open == ", " {
		b.WriteString(")")
	}
	b.WriteString("\nSELECT *")
	for _, it := range s.items {
		if it.late != nil || it.earlier != nil {
			b.WriteString(", ")
			add(it.at, it.to)
			b.WriteString(" AS " + expr.QuoteIdentifier(it.name.text))
		}
	}
	b.WriteString("\n")
	add(s.source[0], s.source[1])
	rows.SQL = b.String()
	return rows
}

// Pipe returns the pipe's parsed statement. Pass its errors to Located.
func (w *Rows) Pipe() (*Pipe, error) {
	pipe, err := TranslatePipe([]byte(w.SQL), w.t.file)
	return pipe, w.Located(err)
}

// ResolveJoins is like Pipe.ResolveJoins, with errors positioned in the model's statement. It sets r.Job.
func (w *Rows) ResolveJoins(r *lookup.Resolver) ([]tidemill.Lookup, *arrow.Schema, error) {
	pipe, err := w.Pipe()
	if err != nil {
		return nil, nil, err
	}
	if r.Job, err = w.EventInputSpec(); err != nil {
		return nil, nil, err
	}
	lookups, schema, err := pipe.ResolveJoins(r)
	return lookups, schema, w.Located(err)
}

// EventInputSpec returns the part of the pipe's settings that describes how it reads the events.
func (w *Rows) EventInputSpec() (*tidemill.Spec, error) {
	pipe, err := w.Pipe()
	if err != nil {
		return nil, err
	}
	doc, err := pipe.Parse()
	if err != nil {
		return nil, w.Located(err)
	}
	return doc.Spec, nil
}

// Text rewrites the positions in a message about the pipe to positions in the original statement.
func (w *Rows) Text(text string) string {
	places := regexp.MustCompile(regexp.QuoteMeta(w.t.file) + `:(\d+):(\d+)`)
	return places.ReplaceAllStringFunc(text, func(s string) string {
		m := places.FindStringSubmatch(s)
		line, _ := strconv.Atoi(m[1])
		column, _ := strconv.Atoi(m[2])
		at := lineColumnToOffset(w.SQL, line, column)
		for _, p := range w.parts {
			if at >= p.from && at < p.to {
				return offsetToPosition(w.t.file, w.t.text, p.at+at-p.from).String()
			}
		}
		return offsetToPosition(w.t.file, w.t.text, 0).String()
	})
}

// Located returns err with its positions rewritten to refer to the original statement.
func (w *Rows) Located(err error) error {
	if err == nil {
		return nil
	}
	return &remappedError{w.Text(err.Error()), err, true}
}

// lineColumnToOffset converts a line and column in text to a byte offset. It is the inverse of expr.LineAndColumn.
func lineColumnToOffset(text string, line, column int) int {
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
