package sql

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// rowsEnd is appended to the name of a model with delayed labels, to name its training topic and the pipe that fills
// it.
const rowsEnd = ".rows"

// LabelJoinName returns the name of the pipe that joins the labels of a model, and of the topic that it fills.
func LabelJoinName(model string) string { return model + rowsEnd }

// Rows describes the training topic of a model with delayed labels. A pipe fills it with the rows of Topic, joined with
// their final labels.
type Rows struct {
	Name  string // name of the training topic, and of the pipe that fills it
	Topic string // name of the topic with the original events
	Label string // name of the label column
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

// Rows describes the pipe that fills the job's training topic. It returns nil if the job has no delayed label.
func (t *Translation) Rows() *Rows {
	if t.rows != nil {
		t.rows.t = t
	}
	return t.rows
}

// HasDelayedLabels reports whether a statement defines a model whose labels arrive later, in another topic.
func HasDelayedLabels(data []byte, file string) bool {
	t, err := Translate(data, file)
	return err == nil && t.rows != nil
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
	return slices.Contains([]string{"time.max_out_of_order", "time.zone", "rules"}, strings.Join(o.path, "."))
}

// generateLabelJoin generates the pipe for a model with a delayed label. It returns nil for other models.
func (r *parser) generateLabelJoin(s *statement) *Rows {
	it := r.findDelayedLabelItem(s)
	if it == nil {
		return nil
	}
	rows := &Rows{Name: s.model.text + rowsEnd, Topic: s.topic.text, Label: it.name.text, Within: it.late.Within, Time: it.late.RowTime, Function: it.late.Query.Function}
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
	if open == ", " {
		b.WriteString(")")
	}
	b.WriteString("\nSELECT *, ")
	add(it.at, it.to)
	b.WriteString(" AS " + expr.QuoteIdentifier(it.name.text) + "\n")
	add(s.source[0], s.source[1])
	rows.SQL = b.String()
	return rows
}

// EventInputSpec returns the part of the pipe's settings that describes how it reads the events.
func (w *Rows) EventInputSpec() (*tidemill.Spec, error) {
	pipe, err := TranslatePipe([]byte(w.SQL), w.t.file)
	if err != nil {
		return nil, w.Located(err)
	}
	doc, err := spec.Parse(pipe.YAML, w.t.file)
	if err != nil {
		return nil, w.Located(pipe.RemapErrorPositions(err))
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
	return &remappedError{w.Text(err.Error()), err}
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
