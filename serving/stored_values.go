package serving

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// This file holds the rule for stored values: an output that shows values of a topic's rows needs the right to read that topic. The
// right to predict covers only the model's answer.

// exampleRow stands for the result of Server.Example among the names of outputs.
const exampleRow = "(example row)"

// eventTopic returns the topic whose rows a model's windows and histories hold.
func eventTopic(m *predict.Model) string {
	return cmp.Or(m.Spec().Stream.Follow, m.Spec().Stream.Topic)
}

// topicsShownBy returns the topics whose values an output shows. After a switch of topics, windows hold the rows of both.
func (v *version) topicsShownBy(output string) []string {
	topics, windows := v.shownTopics[output], v.windows.current()
	if windows == nil || windows.spec.Stream.History == nil || !slices.Contains(topics, eventTopic(v.model)) {
		return topics
	}
	topics = slices.Clone(topics)
	for s := &windows.spec.Stream; ; s = &s.History.Stream {
		topics = append(topics, cmp.Or(s.Follow, s.Topic))
		if s.History == nil || s.History.Until == 0 || s.History.Stream.Topic == "" {
			return topics
		}
	}
}

// topicsShownByOutputs maps the name of each output that shows stored values to the topics of these values.
func (v *version) topicsShownByOutputs() map[string][]string {
	m, s, shown := v.model, v.model.Spec(), map[string][]string{}
	shownBy := func(columns []string, further ...string) []string {
		topics := slices.Clone(further)
		for _, name := range columns {
			name, _ = m.ColumnNames().Find(name)
			topics = append(topics, shown[name]...)
		}
		slices.Sort(topics)
		return slices.Compact(topics)
	}
	for _, l := range s.Stream.Lookups {
		for _, c := range l.Columns {
			shown[c.Name] = shownBy(l.By, l.Topic)
		}
	}
	for _, c := range windowed.Columns(s) {
		if c.Expr == "" {
			shown[c.Name] = shownBy(append(windowed.InputColumns(s, &c, nil), c.Name), eventTopic(m))
		}
	}
	for _, c := range s.Columns { // an expression may read any of the windows
		if c.Expr != "" {
			shown[c.Name] = shownBy(slices.Concat(m.Features().Sources(c.Name), []string{c.Name}))
		}
	}
	var inputs []string
	for _, c := range m.Columns() {
		inputs = append(inputs, c.Name)
	}
	ofInputs, ofEarlierRows := shownBy(inputs), shownBy(inputs, eventTopic(m))
	for name, topics := range map[string][]string{
		ContributionsName:      ofInputs, // a column's value can be computed from its contribution
		exampleRow:             ofEarlierRows,
		task.WhyOutput:         ofEarlierRows, // reasons quote the usual values of a key, or the items of a user
		predict.BaselineOutput: ofEarlierRows, // a simple forecast is an earlier label
		// An incident tells when a key's earlier rows came, and how many.
		task.IncidentOutput: ofEarlierRows, task.IncidentStartOutput: ofEarlierRows, task.IncidentRowsOutput: ofEarlierRows, task.IncidentUsualRowsOutput: ofEarlierRows,
	} {
		if !v.hasOwnOutput(name) {
			shown[name] = topics
		}
	}
	return shown
}

// readCheck returns an error if an output of a version would show values of a topic that the caller may not read. It is not safe for
// concurrent use.
type readCheck func(output string) error

// readCheckFor returns the readCheck for the caller in ctx.
func (s *Server) readCheckFor(ctx context.Context, v *version) readCheck {
	if s.cfg.MayRead == nil {
		return func(string) error { return nil }
	}
	var answers map[string]error // several outputs show the same topic, and an answer may take a system call
	return func(output string) error {
		for _, topic := range v.topicsShownBy(output) {
			err, asked := answers[topic]
			if !asked {
				if answers == nil {
					answers = map[string]error{}
				}
				err = s.cfg.MayRead(ctx, topic)
				answers[topic] = err
			}
			if err != nil {
				return fmt.Errorf("output %s shows values of topic %s: %w", Quote(output), topic, err)
			}
		}
		return nil
	}
}

// allowed returns the outputs that pass the check.
func (check readCheck) allowed(outputs []Field) []Field {
	if !slices.ContainsFunc(outputs, func(f Field) bool { return check(f.Name) != nil }) {
		return outputs
	}
	return slices.DeleteFunc(slices.Clone(outputs), func(f Field) bool { return check(f.Name) != nil })
}
