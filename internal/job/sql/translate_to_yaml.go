package sql

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/join"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// Is reports whether a file holds a SQL statement rather than YAML, judging by the file's name or its first word.
func Is(file string, data []byte) bool {
	if strings.HasSuffix(strings.ToLower(file), ".sql") {
		return true
	}
	return LooksLikeStatement(data) && !strings.HasSuffix(file, ".yaml") && !strings.HasSuffix(file, ".yml")
}

// LooksLikeStatement reports whether a text begins like a statement, and not like YAML.
func LooksLikeStatement(data []byte) bool { return first.Match(data) }

var first = regexp.MustCompile(`(?i)^(\s|(--|\x60{3})[^\n]*\n|/\*(?s:.*?)\*/)*(create|select|insert)\s`)

// Translation holds the YAML job that is equivalent to a statement.
type Translation struct {
	YAML  []byte
	file  string
	text  string
	lines []yamlLine // origin and offset of each line of the YAML
	rows  *Rows
}

// yamlLine is a line of the YAML.
type yamlLine struct {
	yamlLineOrigin
	begin int // byte offset in the YAML
}

// yamlLineOrigin records which part of the statement a line of YAML comes from.
type yamlLineOrigin struct {
	at int // byte offset in the statement
	// column is the YAML column at which text copied from the statement begins, or 0 if nothing was copied. The field
	// copied is that text's byte offset in the statement.
	column int
	copied int
}

// Translate parses one statement and generates its YAML. The error is a *tidemill.InputError with a position; file is
// used only in positions. The columns are checked later, when the YAML is parsed. Use RemapErrorPositions to map those errors back
// to the statement.
func Translate(data []byte, file string) (t *Translation, err error) {
	text := strings.ReplaceAll(string(data), "\r\n", "\n")
	defer func() {
		if e := (*expr.Error)(nil); errors.As(err, &e) {
			t, err = nil, &tidemill.InputError{Place: offsetToPosition(file, text, e.At), What: e.What, Remedy: e.Remedy}
		}
	}()
	defer expr.RecoverParseError(&err)
	r := &parser{Parser: expr.NewParser(text), text: text}
	s := r.statement()
	if s.into {
		r.Fail(s.model.at, "write CREATE MODEL fraud AS SELECT …, fraud AS label FROM payments", "the statement fills a topic, and a model is needed here")
	}
	t = &Translation{file: file, text: text, rows: r.generateRowsPipe(s)}
	t.writeYAML(r, r.buildJobYAMLTree(s))
	return t, nil
}

func offsetToPosition(file, text string, at int) tidemill.Place {
	line, column := expr.LineAndColumn(text, at)
	return tidemill.Place{File: file, Line: line, Column: column}
}

// yamlNode is a node of the generated YAML: a scalar, a mapping or a list.
type yamlNode struct {
	key    string // key in the parent mapping; "" for a list item
	value  string // scalar value, formatted as YAML; "" if the node has parts
	parts  []*yamlNode
	origin yamlLineOrigin
	// index finds the first child with a given key or, in a list, with a given name. Only the children in
	// parts[:indexed] have been added to it.
	index   map[string]*yamlNode
	indexed int
}

// add appends a child node. at is the byte offset in the statement that it comes from.
func (n *yamlNode) add(key, value string, at int) *yamlNode {
	p := &yamlNode{key: key, value: value, origin: yamlLineOrigin{at: at}}
	n.parts = append(n.parts, p)
	return p
}

// remove deletes a child node.
func (n *yamlNode) remove(child *yamlNode) {
	n.parts = slices.DeleteFunc(n.parts, func(p *yamlNode) bool { return p == child })
	n.index, n.indexed = nil, 0
}

// childByKey returns the child node with the given key, or nil.
func (n *yamlNode) childByKey(key string) *yamlNode {
	if len(n.parts) > 16 {
		return n.lookUpInChildIndex(key, func(p *yamlNode) string { return p.key })
	}
	for _, p := range n.parts {
		if p.key == key {
			return p
		}
	}
	return nil
}

// findItemByName returns the item of a YAML list whose "name" key has the given value, or nil.
func (n *yamlNode) findItemByName(name string) *yamlNode {
	return n.lookUpInChildIndex(spec.Quote(name), func(p *yamlNode) string {
		if own := cmp.Or(p.childByKey("name"), p.childByKey("column")); own != nil {
			return own.value
		}
		return ""
	})
}

// lookUpInChildIndex returns the first part for which keyOf returns key. It first indexes the parts that were added since the last call.
func (n *yamlNode) lookUpInChildIndex(key string, keyOf func(*yamlNode) string) *yamlNode {
	if n.index == nil {
		n.index = map[string]*yamlNode{}
	}
	for _, p := range n.parts[n.indexed:] {
		if k := keyOf(p); n.index[k] == nil {
			n.index[k] = p
		}
	}
	n.indexed = len(n.parts)
	return n.index[key]
}

// buildJobYAMLTree builds the YAML tree of the job.
func (r *parser) buildJobYAMLTree(s *statement) *yamlNode {
	root := &yamlNode{}
	root.add("model", spec.Quote(s.model.text), s.model.at)
	topic := s.topic.text
	if r.needsRowsPipe(s) {
		topic = s.model.text + rowsEnd
	}
	root.add("stream", "", s.topic.at).add("topic", spec.Quote(topic), s.topic.at)
	label := root.add("label", "", s.items[0].name.at)
	columns := &yamlNode{key: "columns", origin: yamlLineOrigin{at: s.items[0].name.at}}
	features := &yamlNode{key: "features", origin: columns.origin}
	histories := map[string]bool{}
	for i := range s.items {
		r.addSelectItem(s, &s.items[i], columns, features, label)
		if s.items[i].n.text != "" {
			histories[spec.Quote(s.items[i].name.text)] = true
		}
	}
	addEventTimeOfWindows(s, root)
	addEventTimeOfJoins(s, root)
	addCopyOfTime(s, root, columns)
	if len(columns.parts) > 0 {
		root.parts = append(root.parts, columns)
	}
	if s.where != nil {
		r.addExpressionToYAML(root, "where", s.where)
	}
	root.parts = append(root.parts, features)
	listed := label.childByKey("column") != nil
	for _, renames := range []bool{false, true} { // apply renames last, because other options refer to a column by its old name
		for i := range s.options {
			if o := &s.options[i]; isLabelJoinOption(o) && topic != s.topic.text && !appliesToJobAndLabelJoin(o) {
				continue
			} else if (len(o.path) == 3 && o.path[2] == "name") == renames {
				r.addOption(root, o)
			}
		}
	}
	recommends := root.childByKey("recommend") != nil
	if (recommends || root.childByKey("anomalies") != nil || namesGraph(root)) && len(label.parts) == 0 {
		root.remove(label)
	} else if label.childByKey("column") == nil && !namesGraph(root) {
		r.Fail(s.items[len(s.items)-1].name.at, "write fraud AS label for the column to predict, WITH (anomalies = TRUE) to find unusual rows, or WITH (recommend.column = 'item', recommend.by = '[user]')", "no column is the label")
	}
	// The label's type cannot be inferred from the rows, because the job may start before the pipe that joins rows with
	// their delayed labels has written any.
	if it := r.findDelayedLabelItem(s); it != nil && it.late.Query.Function != join.Exists && label.childByKey("type") == nil && label.childByKey("positive") == nil && label.childByKey("classes") == nil {
		label.add("type", tidemill.Regression, it.at)
	}
	if root.childByKey("architecture") == nil {
		root.add("architecture", "", s.model.at).add("kind", tidemill.Auto, s.model.at)
	}
	if recommends {
		r.dropFeatures(root, features)
		return root
	}
	for _, f := range features.parts { // a column of a key's last n values is a list, and multi_hot is the only transform that reads lists
		if c := f.childByKey("column"); c != nil && histories[c.value] && f.childByKey("multi_hot") == nil {
			f.add("multi_hot", "{}", f.origin.at)
		}
	}
	r.dropNonInputFeatures(root, features, listed)
	if len(features.parts) == 0 {
		r.Fail(s.items[0].name.at, "name the columns that the model is to learn from", "the model has nothing to learn from")
	}
	return root
}

// addEventTimeOfWindows makes the column that orders the windows the job's time.column.
func addEventTimeOfWindows(s *statement, root *yamlNode) {
	if at := slices.IndexFunc(s.items, func(it selectItem) bool { return it.over != nil }); at >= 0 {
		order := s.items[at].over.order
		root.add("time", "", order.at).add("column", spec.Quote(order.text), order.at)
	}
}

// addCopyOfTime adds spec.CopyOfTime to columns, if an expression is named like the time that the statement's clauses compare.
func addCopyOfTime(s *statement, root, columns *yamlNode) {
	time := root.childByKey("time")
	for _, it := range s.items {
		if time != nil && it.over == nil && s.computedItem(it.name.text) != nil && time.childByKey("column").value == spec.Quote(it.name.text) {
			c, copied := columns.add("", "", it.at), spec.CopyOfTime(it.name.text)
			c.add("name", spec.Quote(copied.Name), it.at)
			c.add("expr", spec.Quote(copied.Expr), it.at)
		}
	}
}

// addEventTimeOfJoins makes the time as of which tables are joined the job's time.column, unless a window or an option names one.
func addEventTimeOfJoins(s *statement, root *yamlNode) {
	at := s.eventTimeOfJoins()
	given := slices.ContainsFunc(s.options, func(o parsedWithOption) bool { return strings.Join(o.path, ".") == "time.column" })
	if at.text != "" && !given && root.childByKey("time") == nil {
		root.add("time", "", at.at).add("column", spec.Quote(at.text), at.at)
	}
}

// addSelectItem adds an item of the SELECT list to the tree, as a column, a feature or the label.
func (r *parser) addSelectItem(s *statement, it *selectItem, columns, features, label *yamlNode) {
	isLabel := strings.EqualFold(it.name.text, "label")
	if it.late != nil {
		if !isLabel {
			r.Fail(it.name.at, "write AS label", "a value from a later event is not known at prediction time, so it can only be the label")
		}
		label.add("column", spec.Quote(it.name.text), it.name.at)
		return
	}
	plain := it.node != nil && it.node.Op == expr.OpColumn
	plain = plain && s.computedItem(it.node.Name) == nil // a feature would read the computed column, whereas SQL and expressions prefer the topic's
	if isLabel && plain {
		label.add("column", spec.Quote(it.node.Name), it.from)
		return
	}
	if isLabel && it.over != nil && !s.into {
		r.Fail(it.at, "compute it in a pipe", "the label cannot read a window")
	}
	if !plain {
		c := columns.add("", "", it.name.at)
		c.add("name", spec.Quote(it.name.text), it.name.at)
		if it.over == nil {
			r.addExpressionToYAML(c, "expr", &it.exprWithByteRange)
		} else {
			r.addAggregateArgument(c, measures[it.fn], it)
			if it.n.text != "" {
				c.add("n", it.n.text, it.n.at)
			}
			w := it.over
			if len(w.by) > 0 {
				if len(w.by) > windowed.MaxBy {
					r.Fail(w.by[0].at, fmt.Sprintf("name %d columns or fewer", windowed.MaxBy), "a key of %d columns is too long", len(w.by))
				}
				c.add("by", w.keyAsYAML(), w.by[0].at)
			}
			if w.open == 0 {
				c.add("within", w.within.String(), w.at)
			} else if !windowed.NeverHoldsCurrentRow(measures[it.fn]) { // only a pipe has such a window; LAG gets its length by default
				c.add("within", windowed.Unbounded.String(), w.at)
			}
			if w.period > 0 {
				c.add("period", w.period.String(), w.at)
			}
			if w.exclude > 0 && !windowed.NeverHoldsCurrentRow(measures[it.fn]) {
				c.add("exclude_current", "true", w.exclude)
			}
		}
	}
	if isLabel {
		label.add("column", spec.Quote(it.name.text), it.name.at)
		return
	}
	if it.operand {
		return
	}
	f := features.add("", "", it.at)
	if !plain {
		f.add("column", spec.Quote(it.name.text), it.at)
		return
	}
	f.add("column", spec.Quote(it.node.Name), it.from)
	if it.name.text != it.node.Name {
		f.add("name", spec.Quote(it.name.text), it.name.at)
	}
}

// computedItem returns the expression or window function that has the given name, or nil.
func (s *statement) computedItem(name string) *selectItem {
	if it := s.names[name]; it != nil && (it.over != nil || it.node != nil && it.node.Op != expr.OpColumn) {
		return it
	}
	return nil
}

// keyAsYAML returns the columns of PARTITION BY as a list. The items that name one window share the text.
func (w *window) keyAsYAML() string {
	if w.key == "" {
		var by []string
		for _, b := range w.by {
			by = append(by, spec.Quote(b.text))
		}
		w.key = "[" + strings.Join(by, ", ") + "]"
	}
	return w.key
}

// addExpressionToYAML adds an expression to the tree. It copies the original text, so that error positions can be mapped back.
// If that text has comments or topic qualifiers, it formats the expression instead.
func (r *parser) addExpressionToYAML(to *yamlNode, key string, p *exprWithByteRange) {
	text := strings.TrimSpace(r.text[p.from:p.to])
	again, err := expr.Parse(strings.Map(newlineOrTabToSpace, text))
	exact := err == nil && again.String() == p.node.String() && !strings.Contains(text, "--")
	if exact {
		text = strings.Map(newlineOrTabToSpace, text)
	} else {
		text = p.node.String()
	}
	n := to.add(key, spec.Quote(text), p.from)
	if exact {
		n.origin.copied, n.origin.column = p.from, 1
	}
}

// addAggregateArgument adds the argument of an aggregate to the YAML tree. An expression without a space or a parenthesis is put in
// parentheses, because it would otherwise be read as a column name.
func (r *parser) addAggregateArgument(to *yamlNode, key string, it *selectItem) {
	if it.ignoreNulls && it.arg.node == nil {
		to.add(key, spec.Quote(it.of.text+ignoreNulls), it.of.at)
		return
	} else if it.ignoreNulls {
		to.add(key, spec.Quote("("+it.arg.node.String()+")"+ignoreNulls), it.arg.from)
		return
	}
	if it.arg.node == nil {
		to.add(key, spec.Quote(it.of.text), it.of.at)
		return
	}
	if text := strings.TrimSpace(r.text[it.arg.from:it.arg.to]); strings.ContainsAny(text, " (") {
		r.addExpressionToYAML(to, key, &it.arg)
	} else {
		to.add(key, spec.Quote("("+it.arg.node.String()+")"), it.arg.from)
	}
}

const ignoreNulls = " IGNORE NULLS"

// measures maps window functions to their keys in a job file.
var measures = map[string]string{
	"COUNT": tidemill.MeasureCount, "SUM": tidemill.MeasureSum, "AVG": tidemill.MeasureMean, "MIN": tidemill.MeasureMin, "MAX": tidemill.MeasureMax,
	"FIRST_VALUE": tidemill.MeasureFirst, "FIRST": tidemill.MeasureFirst, "LAST_VALUE": tidemill.MeasureLast, "LAST": tidemill.MeasureLast,
	"LAG": tidemill.MeasureLag, "APPROX_COUNT_DISTINCT": tidemill.MeasureDistinct, since: tidemill.MeasureSince,
	"MAX_BY": tidemill.MeasureRecent, "ARG_MAX": tidemill.MeasureRecent, "STDDEV": tidemill.MeasureStddev, "STDDEV_SAMP": tidemill.MeasureStddev,
}

func newlineOrTabToSpace(r rune) rune {
	if r == '\n' || r == '\t' {
		return ' '
	}
	return r
}

// addOption adds an option's value to the tree. In its key, features and columns are addressed by name.
func (r *parser) addOption(root *yamlNode, o *parsedWithOption) {
	full := strings.Join(o.path, ".")
	for key, instead := range map[string]string{
		"model": "the name after CREATE MODEL is the model's", "stream.topic": "FROM names the topic", "where": "write WHERE", "columns": "write columns into the SELECT list",
		"features": "write columns into the SELECT list, and set their transforms as in WITH (features.amount.log1p = TRUE)",
	} {
		if full == key {
			r.Fail(o.at, instead, "%s is not allowed in WITH", full)
		}
	}
	at := root
	for i, key := range o.path {
		last := i == len(o.path)-1
		var next *yamlNode
		if at == root.childByKey("features") || at == root.childByKey("columns") {
			if next = at.findItemByName(key); next == nil && at.key == "features" && !last && o.path[i+1] == "cross" {
				next = at.add("", "", o.at)
				next.add("name", spec.Quote(key), o.at)
			}
			if next == nil {
				var names []string
				for _, p := range at.parts {
					for _, k := range []string{"name", "column"} {
						if n := p.childByKey(k); n != nil {
							names = append(names, strings.Trim(n.value, `"`))
							break
						}
					}
				}
				remedy := "there are " + strings.Join(names, ", ")
				if near := tidemill.Nearest(key, names); near != "" {
					remedy = "did you mean " + near + "?"
				}
				r.Fail(o.at, remedy, "the SELECT list has no column %s", expr.QuoteIdentifier(key))
			}
			if last {
				r.Fail(o.at, "name one of its settings, as in features.amount.log1p = TRUE", "%s is a whole column", full)
			}
			at = next
			continue
		}
		next = at.childByKey(key)
		if next != nil && last && full == "time.column" && next.value == o.value { // a window or a label join has named the same column
			return
		}
		if next != nil && (last || next.value != "") {
			remedy := "keep one of them"
			if full == "label.column" {
				remedy = "leave it out, or the column AS label"
			}
			r.Fail(o.at, remedy, "%s is given twice", full)
		}
		if next == nil {
			next = at.add(key, "", o.at)
		}
		at = next
	}
	at.value, at.origin = o.value, yamlLineOrigin{at: o.from}
}

// dropNonInputFeatures deletes the features whose columns an option names as the weight or the label, because these columns are not
// inputs of the model.
func (r *parser) dropNonInputFeatures(root, features *yamlNode, listed bool) {
	value := func(path ...string) string {
		n := root
		for _, key := range path {
			if n = n.childByKey(key); n == nil {
				return ""
			}
		}
		return n.value
	}
	not := []string{value("weight")}
	if !listed {
		not = append(not, value("label", "column"))
	}
	features.parts = slices.DeleteFunc(features.parts, func(p *yamlNode) bool {
		c := p.childByKey("column")
		return c != nil && len(p.parts) == 1 && slices.Contains(not, c.value)
	})
}

// dropFeatures deletes the features of a model whose options name all of its inputs. Its SELECT list only defines columns.
func (r *parser) dropFeatures(root, features *yamlNode) {
	for _, f := range features.parts {
		if len(f.parts) > 1 {
			r.Fail(f.parts[1].origin.at, "leave it out, and use the topic's names in recommend.column and recommend.by", "a model that recommends has no features to rename or transform")
		}
	}
	root.remove(features)
}

// writeYAML formats the tree as YAML, one value per line, and records the origin of each line.
func (t *Translation) writeYAML(r *parser, root *yamlNode) {
	var b strings.Builder
	most := min(spec.MaxBytes, 1<<16+24*len(t.text)) // limit the YAML's size, because every item repeats the key columns of its window
	line := func(o yamlLineOrigin, format string, args ...any) {
		t.lines = append(t.lines, yamlLine{o, b.Len()})
		fmt.Fprintf(&b, format+"\n", args...)
		if b.Len() > most {
			r.Fail(o.at, "use fewer columns, or shorter names in PARTITION BY", "the job is larger than %d KiB when its windows are written out", most>>10)
		}
	}
	var parts func(n *yamlNode, indent string)
	parts = func(n *yamlNode, indent string) {
		for _, p := range n.parts {
			switch {
			case p.key == "": // a list item: its parts follow a dash and are aligned
				dash := "- "
				for _, q := range p.parts {
					head := indent + dash + formatYAMLKey(q.key) + ":"
					dash = "  "
					if q.value == "" {
						line(q.origin, "%s", head)
						parts(q, indent+"    ")
						continue
					}
					line(q.origin.withYAMLColumn(head), "%s %s", head, q.value)
				}
			case p.value == "":
				line(p.origin, "%s%s:", indent, formatYAMLKey(p.key))
				parts(p, indent+"  ")
			default:
				head := indent + formatYAMLKey(p.key) + ":"
				line(p.origin.withYAMLColumn(head), "%s %s", head, p.value)
			}
		}
	}
	parts(root, "")
	t.YAML = []byte(b.String())
}

// withYAMLColumn returns a copy of o that records the YAML column at which the text copied from the statement begins. On its
// line, that text is preceded by head, which holds the key, and then by a space and a quote.
func (o yamlLineOrigin) withYAMLColumn(head string) yamlLineOrigin {
	if o.column > 0 {
		o.column = len([]rune(head)) + 3
	}
	return o
}

var plainKey = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)

func formatYAMLKey(key string) string {
	if plainKey.MatchString(key) && !slices.Contains([]string{"y", "n", "yes", "no", "on", "off", "true", "false", "null"}, strings.ToLower(key)) {
		return key
	}
	return spec.Quote(key)
}

// statementPosition returns the position in the statement that a line and column of the YAML comes from.
func (t *Translation) statementPosition(line, column int) tidemill.Place {
	if line < 1 || line > len(t.lines) {
		return offsetToPosition(t.file, t.text, 0)
	}
	o := t.lines[line-1]
	at := o.at
	if o.column > 0 && column >= o.column {
		yaml, _, _ := bytes.Cut(t.YAML[o.begin:], []byte("\n"))
		at = o.copied
		escaped := false // an escaped character takes two characters in the YAML
		for i := 0; i < column-1 && len(yaml) > 0; i++ {
			r, size := utf8.DecodeRune(yaml)
			yaml = yaml[size:]
			if i < o.column-1 {
				continue
			}
			if !escaped {
				_, size = utf8.DecodeRuneInString(t.text[at:])
				at += size
			}
			escaped = !escaped && r == '\\'
		}
	}
	return offsetToPosition(t.file, t.text, at)
}

// RemapMessagePositions rewrites the YAML positions in a message to positions in the statement. The message may come from a server that
// received the YAML under the statement's file name.
func (t *Translation) RemapMessagePositions(text string) string {
	places := regexp.MustCompile(regexp.QuoteMeta(t.file) + `:(\d+):(\d+)`)
	return places.ReplaceAllStringFunc(text, func(s string) string {
		m := places.FindStringSubmatch(s)
		line, _ := strconv.Atoi(m[1])
		column, _ := strconv.Atoi(m[2])
		return t.statementPosition(line, column).String()
	})
}

// RemapErrorPositions returns err with its positions rewritten to refer to the statement.
func (t *Translation) RemapErrorPositions(err error) error {
	if done := (*remappedError)(nil); err == nil || errors.As(err, &done) && done.final {
		return err
	}
	if text := t.RemapMessagePositions(err.Error()); text != err.Error() {
		return &remappedError{text: text, err: err}
	}
	return err
}

// remappedError wraps an error, replacing its text with one that has rewritten positions.
type remappedError struct {
	text string
	err  error
	// final is true if the positions were those of a model's pipe, and so are not positions in the model's YAML.
	final bool
}

func (e *remappedError) Error() string { return e.text }
func (e *remappedError) Unwrap() error { return e.err }

// namesGraph reports whether a job names a graph file, which decides whether the job needs a label.
func namesGraph(root *yamlNode) bool {
	architecture := root.childByKey("architecture")
	return architecture != nil && architecture.childByKey("file") != nil
}
