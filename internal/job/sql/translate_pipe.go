package sql

import (
	"cmp"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/upgrade"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

// Pipe is a statement that fills a topic with rows from another topic, such as INSERT INTO large SELECT * FROM payments
// WHERE amount > 100. Its Translation describes the input and the computed columns, as the YAML of a job with a
// placeholder label and no features.
type Pipe struct {
	*Translation
	Name       string        // name of the pipe: the name option, or else the output topic's name
	Into       string        // name of the output topic
	Key        string        // column by which the output is partitioned; "" keeps rows of one input partition together
	Partitions int           // number of partitions of the output topic; 0 if not specified
	Silence    time.Duration // a longer gap between labels counts as an outage of the label topic, which holds rows back; 0 if not specified
	Items      []PipeSelectItem
	Joins      []Join // the joined tables, followed by the aggregates over other topics
	// Operands names the windowed aggregates and subqueries inside expressions. They are not among the output's columns.
	Operands []string
	// WritesUnknown is true if a row whose delayed label is unknown is written with a null label.
	WritesUnknown bool
	// Qualify is a condition on the columns of the SELECT list and of the input; "" if there is none.
	Qualify string

	Dedup       string        // column with a row's id; "" if duplicates are kept
	DedupWithin time.Duration // window within which duplicates are dropped

	at      map[string]int
	windows map[string]*selectItem // the item of each window function, by the name of its column
}

// PipeSelectItem is an element of a pipe's SELECT list. If Column, Model and Later are all unset, it is one of the job's computed
// columns.
type PipeSelectItem struct {
	Name   string
	Column string // column of the input topic; "*" for all columns
	// Table restricts "*" to the columns of one joined table, or with OwnColumns to those of the input topic.
	Table    string
	Model    string        // name of the model, for a PREDICT item
	Quantile float64       // level of the quantile that a PREDICT item asks for; 0 for the prediction
	Output   string        // output of a graph that a PREDICT item names; "" for the prediction
	Later    *DelayedLabel // the label subquery, for a delayed label
	at       int
}

// OwnColumns is the PipeSelectItem.Table of an item such as p.*, in which p names the input topic.
const OwnColumns = "."

// SelectedColumns returns the input columns that the select list and the options name. all is true if the pipe may read others
// too, for a star, a model or a label.
func (p *Pipe) SelectedColumns() (columns []string, all bool) {
	columns = append([]string{p.Dedup, p.Key}, expr.ReferencedColumns(p.Qualify)...)
	columns = append(columns, p.JoinInputs()...)
	for _, item := range p.Items {
		columns = append(columns, item.Column)
		all = all || item.Column == "*" || item.Model != "" || item.Later != nil
	}
	return columns, all
}

// Names of the parts of a pipe's statement at which Pipe.ErrorAt can position an error.
const (
	AtName       = "name"
	AtInto       = "into"
	AtKey        = "key"
	AtPartitions = "partitions"
	AtSilence    = "labels.silence"
	AtUnknown    = "labels.unknown"
	AtQualify    = "QUALIFY"

	AtDedup       = "dedup.column"
	AtDedupWithin = "dedup.within"
)

// IsInsert reports whether a text begins with INSERT, and so is a statement that fills a topic.
func IsInsert(data []byte) bool { return filling.Match(data) }

var filling = regexp.MustCompile(`(?i)^(\s|(--|\x60{3})[^\n]*\n|/\*(?s:.*?)\*/)*insert\s`)

// noLabel is the placeholder label column in a pipe's YAML, because a job must name a label.
const noLabel = "(none)"

// TranslatePipe parses one statement that fills a topic. Errors are like those of Translate.
func TranslatePipe(data []byte, file string) (*Pipe, error) { return translatePipe(data, file, false) }

// TranslateStoredPipe is like TranslatePipe, for the statement of an existing pipe. It ignores upgrade.RulesKey, whose value the
// pipe's release has accepted.
func TranslateStoredPipe(statement, name string) (*Pipe, error) {
	return translatePipe([]byte(statement), "pipe "+name, true)
}

func translatePipe(data []byte, file string, isStored bool) (p *Pipe, err error) {
	text := strings.ReplaceAll(string(data), "\r\n", "\n")
	defer func() {
		if e := (*expr.Error)(nil); errors.As(err, &e) {
			p, err = nil, &tidemill.InputError{Place: offsetToPosition(file, text, e.At), What: e.What, Remedy: e.Remedy}
		}
	}()
	defer expr.RecoverParseError(&err)
	r := &parser{Parser: expr.NewParser(text), text: text}
	s := r.statement()
	if !s.into {
		r.Fail(0, intoForm, "the statement fills no topic")
	}
	if isStored {
		s.options = slices.DeleteFunc(s.options, func(o parsedWithOption) bool { return o.path[0] == upgrade.RulesKey })
	}
	for _, it := range s.items {
		if it.isLag() && it.over.period > 0 && !isStored {
			r.Fail(it.at, "write LAST_VALUE for the value at the frame's time, or leave the frame out", "LAG reads the previous row, whatever the frame is")
		}
	}
	p = &Pipe{Translation: &Translation{file: file, text: text}, Name: s.model.text, Into: s.model.text, at: map[string]int{AtName: s.model.at, AtInto: s.model.at}}
	p.writeYAML(r, r.buildPipeYAMLTree(s, p))
	return p, nil
}

// Parse returns the pipe's job file. Its windows are exact, unless the statement asks for an estimate. Errors are positioned in the statement.
func (p *Pipe) Parse() (*spec.Document, error) {
	doc, err := spec.ParseAndChange(p.YAML, p.file, func(s *tidemill.Spec) {
		for i := range s.Columns {
			if m := &s.Columns[i]; m.Expr == "" && m.Rows == 0 {
				p.makeExact(m)
			}
		}
	})
	return doc, p.RemapErrorPositions(err)
}

// makeExact gives a window its meaning in SQL, where LAG ignores the frame, and a window without a frame holds all earlier rows.
func (p *Pipe) makeExact(m *tidemill.MemorySpec) {
	it := p.windows[m.Name] // nil if WITH defines the column
	if it != nil && m.Period == 0 && (it.isLag() || it.over.open > 0) {
		m.Within, m.Tile = 0, 0
	}
	m.Exact = m.Tile == 0 && (it == nil || !it.estimate)
}

func (it *selectItem) isLag() bool { return it.fn == "LAG" || it.fn == since }

// buildPipeYAMLTree returns the YAML tree for the pipe's input and computed columns, and records its options and items in p.
func (r *parser) buildPipeYAMLTree(s *statement, p *Pipe) *yamlNode {
	root := &yamlNode{}
	reads := r.storePipeOptions(s, p)
	p.Joins, p.windows = s.lookups(), map[string]*selectItem{}
	root.add("model", spec.Quote(p.Name), p.at[AtName])
	root.add("stream", "", s.topic.at).add("topic", spec.Quote(s.topic.text), s.topic.at)
	root.add("label", "", s.model.at).add("column", spec.Quote(noLabel), s.model.at)
	columns := &yamlNode{key: "columns", origin: yamlLineOrigin{at: s.items[0].at}}
	for i := range s.items {
		it := &s.items[i]
		item := PipeSelectItem{Name: it.name.text, at: it.at}
		switch {
		case it.all:
			item.Name, item.Column, item.Table = "*", "*", r.tableOfStar(s, it)
		case it.late != nil:
			if slices.ContainsFunc(p.Items, func(o PipeSelectItem) bool { return o.Later != nil }) {
				r.Fail(it.at, "make a topic with the first one, and add the second to that", "only one label can come from another topic")
			}
			item.Later = it.late
		case it.model.text != "":
			item.Model, item.at = it.model.text, it.model.at
			item.Quantile, item.Output = it.quantile, it.output
		case it.node != nil && it.node.Op == expr.OpColumn:
			item.Column = it.node.Name
		default:
			r.addSelectItem(s, it, columns, &yamlNode{}, &yamlNode{})
			if it.over != nil {
				p.windows[it.name.text] = it
			}
		}
		if it.operand {
			p.Operands = append(p.Operands, item.Name)
		} else {
			p.Items = append(p.Items, item)
		}
	}
	addEventTimeOfWindows(s, root)
	if l := r.findDelayedLabelItem(s); l != nil && root.childByKey("time") == nil {
		root.add("time", "", l.at).add("column", spec.Quote(l.late.RowTime), l.at)
	}
	addEventTimeOfJoins(s, root)
	addCopyOfTime(s, root, columns)
	if len(columns.parts) > 0 {
		root.parts = append(root.parts, columns)
	}
	if s.where != nil {
		r.addExpressionToYAML(root, "where", s.where)
	}
	if s.qualify != nil {
		p.Qualify, p.at[AtQualify] = s.qualify.node.String(), s.qualify.from
	}
	for i := range reads {
		r.addOption(root, &reads[i])
	}
	return root
}

// tableOfStar returns the PipeSelectItem.Table of an item that selects all columns.
func (r *parser) tableOfStar(s *statement, it *selectItem) string {
	if at := slices.IndexFunc(s.joins, func(j Join) bool { return strings.EqualFold(j.Name, it.table) }); at >= 0 {
		return s.joins[at].Name
	}
	if it.table == "" {
		return ""
	}
	if !r.namesEvents(it.table) {
		r.Fail(it.at, "name a topic of the FROM clause, or write *", "there is no topic %s here", it.table)
	}
	return OwnColumns
}

// pipeOptions lists the job keys that a pipe accepts, which control how its input is read. An entry that ends in a dot
// is a prefix.
var pipeOptions = []string{"stream.", "time.column", "time.max_out_of_order", "time.zone", "columns.", "train.until_end", "train.max_rows", upgrade.RulesKey}

// storePipeOptions stores in p the options of the pipe itself, such as its output's key. It returns the remaining options, which
// are keys of a job file.
func (r *parser) storePipeOptions(s *statement, p *Pipe) (reads []parsedWithOption) {
	for _, o := range s.options {
		full := strings.Join(o.path, ".")
		if _, twice := p.at[full]; twice && p.at[full] != s.model.at {
			r.Fail(o.at, "keep one of them", "%s is given twice", full)
		}
		switch full {
		case AtName:
			p.Name, p.at[full] = r.optionText(&o, "write name = 'large-payments'"), o.from
		case AtKey:
			p.Key, p.at[full] = r.optionText(&o, "write key = 'merchant'"), o.from
		case AtPartitions:
			n, err := strconv.Atoi(o.value)
			if err != nil || n < 1 {
				r.Fail(o.from, "write partitions = 4", "%s is not a valid number of partitions", strings.Trim(o.value, `"`))
			}
			p.Partitions, p.at[full] = n, o.from
		case AtSilence:
			p.Silence, p.at[full] = r.optionDuration(&o, "write labels.silence = '3d'"), o.from
		case AtUnknown:
			if o.value != `"null"` {
				r.Fail(o.from, "write labels.unknown = 'null', or omit it to leave such rows out", "%s can only be 'null'", full)
			}
			p.WritesUnknown, p.at[full] = true, o.from
		case AtDedup:
			p.Dedup, p.at[full] = r.optionText(&o, "write dedup.column = 'id'"), o.from
		case AtDedupWithin:
			p.DedupWithin, p.at[full] = r.optionDuration(&o, "write dedup.within = '1h'"), o.from
		case "stream.topic":
			r.Fail(o.at, "FROM names the topic", "%s is not allowed in WITH", full)
		case "stream.from_event_time":
			r.Fail(o.at, "compare the time column in WHERE", "a statement that fills a topic has no option %s", full)
		case "into", "topic":
			r.Fail(o.at, "the name after INSERT INTO is the topic's", "%s is not allowed in WITH", full)
		default:
			if !slices.ContainsFunc(pipeOptions, func(k string) bool { return full == k || strings.HasSuffix(k, ".") && strings.HasPrefix(full, k) }) {
				remedy := "there are name, key, partitions, dedup.column, stream.from, train.until_end and time.max_out_of_order"
				if near := tidemill.Nearest(full, []string{AtName, AtKey, AtPartitions, AtSilence, AtUnknown, AtDedup, AtDedupWithin, "time.column", "stream.from", "stream.offsets", "train.until_end", "train.max_rows", "time.max_out_of_order", "time.zone"}); near != "" {
					remedy = "did you mean " + near + "?"
				}
				r.Fail(o.at, remedy, "a statement that fills a topic has no option %s", full)
			}
			reads = append(reads, o)
		}
	}
	if p.Dedup == "" && p.DedupWithin != 0 {
		r.Fail(p.at[AtDedupWithin], "add dedup.column = 'id'", "dedup.within needs the column that identifies a row")
	}
	p.DedupWithin = cmp.Or(p.DedupWithin, time.Hour)
	return reads
}

// optionDuration returns the positive duration of an option.
func (r *parser) optionDuration(o *parsedWithOption, remedy string) time.Duration {
	text := ""
	_ = json.Unmarshal([]byte(o.value), &text)
	d, err := timetext.ParseDuration(text)
	if err != nil || d <= 0 {
		r.Fail(o.from, remedy, "%s is not a positive duration", strings.Trim(o.value, `"`))
	}
	return d
}

// optionText returns the text of an option.
func (r *parser) optionText(o *parsedWithOption, remedy string) (s string) {
	if !strings.HasPrefix(o.value, `"`) || json.Unmarshal([]byte(o.value), &s) != nil || s == "" {
		r.Fail(o.from, remedy, "%s takes one name", strings.Join(o.path, "."))
	}
	return s
}

// ErrorAt returns an error positioned at the given part of the pipe, such as AtKey.
func (p *Pipe) ErrorAt(part, what, remedy string) error {
	return p.errorAtOffset(p.at[part], what, remedy)
}

// ErrorAtDelayedLabel returns an error positioned at the delayed label l.
func (p *Pipe) ErrorAtDelayedLabel(l *DelayedLabel, what, remedy string) error {
	return p.errorAtOffset(l.at, what, remedy)
}

// ErrorAtSelectItem returns an error positioned at Items[i].
func (p *Pipe) ErrorAtSelectItem(i int, what, remedy string) error {
	return p.errorAtOffset(p.Items[i].at, what, remedy)
}

func (p *Pipe) errorAtOffset(at int, what, remedy string) error {
	return &tidemill.InputError{Place: offsetToPosition(p.file, p.text, at), What: what, Remedy: remedy}
}
