package sql

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
)

// A Join is a joined table or an aggregate over the earlier rows of another topic, as the statement gives it. Pipe.ResolveJoins
// completes it.
type Join struct {
	tidemill.Lookup
	at int // byte offset of the topic's name
}

// joinForm is an example of a join, for error messages.
const joinForm = "ASOF LEFT JOIN customers c ON c.id = p.customer AND p.ts >= c.changed"

// parseJoin parses one join of the FROM clause.
func (r *parser) parseJoin(s *statement) {
	first := r.Peek()
	asOf := r.Accept("ASOF")
	left := r.Accept("LEFT")
	asOf = left && r.Accept("ASOF") || asOf
	_ = left && r.Accept("OUTER")
	switch {
	case !left && (r.Is("JOIN") || r.Is("INNER")):
		r.Fail(first.At, "write LEFT JOIN, and to drop the events without a row add WHERE c.id IS NOT NULL", "there is no inner join")
	case !left || !r.Accept("JOIN"):
		r.Fail(first.At, "write "+joinForm+"; for a label that comes later write "+laterForm, "there is only LEFT JOIN, which gives each event at most one row")
	case r.Is("(") || r.Is("LATERAL"):
		r.Fail(r.Peek().At, "name a topic; a pipe can fill it from a query", "a JOIN cannot contain a query")
	}

	topic := r.parseName("the topic", "write "+joinForm)
	j := Join{Lookup: tidemill.Lookup{Name: topic.text, Topic: topic.text}, at: topic.at}
	r.parseSystemTime(&j)
	alias := topic
	if r.Accept("AS") || r.Peek().Kind == expr.Name || r.Peek().Kind == expr.Word && !r.Is("ON") && !r.Is("FOR") && !canFollowTopicName(r.Peek()) {
		alias = r.parseName("the alias", "write "+joinForm)
	}
	j.Name = alias.text
	r.parseSystemTime(&j)
	if r.namesEvents(j.Name) && j.Topic != s.topic.text || slices.ContainsFunc(s.joins, func(o Join) bool { return strings.EqualFold(o.Name, j.Name) }) {
		r.Fail(alias.at, "choose another alias", "the name %s is used twice in FROM", j.Name)
	}
	r.refuseOwnTopic(s, &j)

	on := r.parseJoinCondition(j.Name)
	switch timed := on.time != ""; {
	case timed && (j.At != "" || j.Current):
		r.Fail(first.At, "keep one of them", "the join has both FOR SYSTEM_TIME AS OF and a comparison of times")
	case timed && !asOf && (on.lower == nil || on.upper == nil):
		r.Fail(first.At, "write ASOF LEFT JOIN, which takes the newest", "a comparison of times matches several rows of %s", j.Name)
	case !timed && asOf:
		r.Fail(first.At, "write "+joinForm, "ASOF needs a comparison of the event's time with the table's")
	}
	r.applyJoinCondition(&j.Lookup, on, first.At)
	s.joins = append(s.joins, j)
}

// refuseOwnTopic refuses a join with the topic of the events.
func (r *parser) refuseOwnTopic(s *statement, j *Join) {
	if j.Topic == s.topic.text {
		r.Fail(j.at, "use a window, such as COUNT(*) OVER ("+example+")", "the events' own topic cannot be joined: its history would show labels that were not known yet")
	}
}

// acceptCurrent parses lookup.CurrentClause if it comes next, and then sets *current. It returns *current.
func (r *parser) acceptCurrent(current *bool) bool {
	*current = *current || r.Accept(strings.Fields(lookup.CurrentClause)...)
	return *current
}

// parseSystemTime parses FOR SYSTEM_TIME AS OF, if it comes next.
func (r *parser) parseSystemTime(j *Join) {
	const form = "LEFT JOIN customers FOR SYSTEM_TIME AS OF p.ts c ON c.id = p.customer"
	if j.At != "" || j.Current || r.acceptCurrent(&j.Current) || !r.Accept("FOR") {
		return
	}
	for _, word := range []string{"SYSTEM_TIME", "AS", "OF"} {
		r.Expect(word, "write "+form)
	}
	at := r.parseOperand(&relation{form: form, bare: true})
	if at.offset > 0 {
		r.Fail(at.at, "subtract the interval", "a join cannot look ahead of the event's time")
	}
	j.At, j.Back = at.column, -at.offset
}

// parseJoinCondition parses ON with its conditions, or USING with its columns.
func (r *parser) parseJoinCondition(alias string) *relation {
	on := &relation{alias: alias, form: joinForm, bare: true}
	if r.Accept("USING", "(") {
		for more := true; more; more = r.Accept(",") {
			name := r.parseName("the column", "write USING (customer)").text
			on.keys, on.by = append(on.keys, name), append(on.by, name)
		}
		r.Expect(")", "write USING (customer)")
		return on
	}
	r.Expect("ON", "write "+joinForm)
	open := 0
	for more := true; more; more = r.Accept("AND") {
		enclosed := r.Is("(")
		for r.Accept("(") {
			open++
		}
		if enclosed {
			r.parseConditionOrNull(on)
		} else {
			r.parseCondition(on)
		}
		for open > 0 && r.Accept(")") {
			open--
		}
	}
	if r.Is("OR") {
		r.Fail(r.Peek().At, "join the table twice, and combine the columns with COALESCE; for a row without an end, write AND "+openEndForm, "OR cannot be used in ON")
	}
	if open > 0 {
		r.Expect(")", "write "+joinForm)
	}
	return on
}

// applyJoinCondition sets the keys and the time of a joined table. at is the position for errors.
func (r *parser) applyJoinCondition(l *tidemill.Lookup, on *relation, at int) {
	hasBothEnds := on.lower != nil && on.upper != nil
	switch {
	case len(on.keys) == 0 && !hasBothEnds:
		r.Fail(at, "write "+joinForm, "the join has no key")
	case on.lower != nil && !hasBothEnds:
		r.Fail(on.lower.at, fmt.Sprintf("write only %s >= %s.%s", on.rowAt, on.alias, on.time), "a join takes the newest row up to the event's time, and cannot look ahead")
	case on.upper != nil && on.upper.offset > 0:
		r.Fail(on.upper.at, "subtract the interval from the event's time", "a join cannot look ahead of the event's time")
	case on.upper != nil:
		l.Time, l.At, l.Back = on.upper.column, on.rowAt, -on.upper.inclusive(-1)
	}
	l.Keys, l.By = on.keys, on.by
	r.applyEnd(l, on)
}

// ParseJoinCondition sets the keys and the time of l from a text such as "ON c.id = customer AND ts >= c.changed", in which c is l.Name.
// Errors are *tidemill.InputError.
func ParseJoinCondition(l *tidemill.Lookup, text string) (err error) {
	defer func() {
		if e := (*expr.Error)(nil); errors.As(err, &e) {
			err = &tidemill.InputError{What: e.What, Remedy: e.Remedy}
		}
	}()
	defer expr.RecoverParseError(&err)
	r := &parser{Parser: expr.NewParser(text), text: text}
	r.Tables = []string{""}
	r.applyJoinCondition(l, r.parseJoinCondition(l.Name), 0)
	if t := r.Peek(); t.Kind != expr.End {
		r.Fail(t.At, "join the conditions with AND", "%s is not expected here", t)
	}
	return nil
}

// ResolveJoins completes the pipe's joins. It returns the look-ups, and the columns that the events have after them.
func (p *Pipe) ResolveJoins(r *lookup.Resolver) ([]tidemill.Lookup, *arrow.Schema, error) {
	var all []tidemill.Lookup
	events := r.Events.Schema
	for i := range p.Joins {
		l := p.Joins[i].Lookup
		table, err := r.Open(l.Topic)
		if errors.Is(err, tidemill.ErrNotFound) {
			err = &tidemill.InputError{What: err.Error(), Remedy: "produce the table first; a topic in Kafka must be copied by a pipe: INSERT INTO " +
				expr.QuoteIdentifier(l.Topic) + " WITH (stream.kafka.brokers = …) SELECT …, op = 'd' AS __deleted FROM …"}
		}
		if err == nil {
			l, err = r.Resolve(l, events, table)
		}
		if err == nil {
			err = lookup.CheckFilledLater(&l, table)
		}
		if err == nil && lookup.Giving(all, l.At) != nil {
			err = tidemill.Invalid("column %q is not a time of the events themselves", "join each table as of the event's time", l.At)
		}
		if err == nil {
			events, err = lookup.Extend(events, &l, table.Schema)
		}
		if in := (*tidemill.InputError)(nil); errors.As(err, &in) && in.Place.File == "" {
			return nil, nil, p.ErrorAtJoin(i, in.What, in.Remedy)
		} else if err != nil {
			return nil, nil, err
		}
		all = append(all, l)
	}
	return all, events, nil
}

// ErrorAtJoin returns an error positioned at Joins[i].
func (p *Pipe) ErrorAtJoin(i int, what, remedy string) error {
	return p.errorAtOffset(p.Joins[i].at, what, remedy)
}

// lookups returns the statement's joined tables, followed by its aggregates over other topics.
func (s *statement) lookups() []Join {
	all := slices.Clone(s.joins)
	for _, it := range s.items {
		if it.earlier != nil {
			all = append(all, *it.earlier)
		}
	}
	return all
}

// eventTimeOfJoins returns the events' time column in the statement's first join that has one. Its text is "" if there is none.
func (s *statement) eventTimeOfJoins() identifier {
	for _, j := range s.lookups() {
		if j.At != "" {
			return identifier{j.At, j.at}
		}
	}
	return identifier{}
}

// eventTimeForPlainJoins returns the column of the events that an option or a window of a model names as its time. It returns "" if there
// is none, or if no join needs it.
func (s *statement) eventTimeForPlainJoins() (column string) {
	for _, it := range s.items {
		if it.over != nil {
			column = it.over.order.text
		}
	}
	for _, o := range s.options {
		if strings.Join(o.path, ".") == "time.column" {
			column = strings.Trim(o.value, `"'`)
		}
	}
	isComputed := slices.ContainsFunc(s.items, func(it selectItem) bool {
		return strings.EqualFold(it.name.text, column) && (it.node == nil || it.node.Op != expr.OpColumn || !strings.EqualFold(it.node.Name, column))
	})
	if isComputed || !slices.ContainsFunc(s.lookups(), func(j Join) bool { return j.At == "" && !j.Current }) {
		return ""
	}
	return column
}

// IsJoinedColumn reports whether the pipe's joins may give a column of this name.
func (p *Pipe) IsJoinedColumn(name string) bool {
	return slices.ContainsFunc(p.Joins, func(j Join) bool { return lookup.MayGive(&j.Lookup, name) })
}

// JoinInputs returns the columns of the input topic that the joins compare.
func (p *Pipe) JoinInputs() (names []string) {
	for i := range p.Joins {
		names = append(append(names, p.Joins[i].By...), p.Joins[i].At)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || p.IsJoinedColumn(name) })
}
