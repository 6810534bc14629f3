package detector

import (
	"slices"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// This file converts the scored rows that belong to an incident into incident.Row values, from which incidents are reported.

// linesPerAlert is the number of sample rows that an incident keeps as text for each alert. They are the alert's own row and the incident's
// next rows.
const linesPerAlert = 4

// IncidentRows implements progress.IncidentStepper.
func (s *Stepper) IncidentRows(plan *feature.Plan, rows arrow.RecordBatch) ([]incident.Row, error) {
	e, err := s.Explain(plan, rows)
	if err != nil {
		return nil, err
	}
	defer e.Release()
	return e.IncidentRows(), nil
}

// IncidentRows describes the rows of the batch that are in an incident. The field Number of each result is the row's position in the batch,
// starting at 1.
func (e *AlertExplainer) IncidentRows() (all []incident.Row) {
	s := e.stepper
	if !s.model.usesPeakRateRules {
		return e.rowsToGroup()
	}
	for i := range s.incidentByExample {
		member := &s.incidentByExample[i]
		if member.id == 0 {
			continue
		}
		r := incident.Row{
			Number: int64(i) + 1, Time: s.rowTime(i), Alert: member.isAlert, Tail: s.tailProbabilities[i],
			Incident: s.Incident(i), Opens: member.opensIncident, Message: e.message(i),
		}
		if member.isAlert {
			r.Key = e.describeValue(s.model.scoreIndexBySubstream[member.substreamIndex], i)
			r.Why = DescribeReasons(e.AppendReasonsJSON(nil, i), e.Key(i))
		}
		if member.isAlert || member.rowCount-member.rowCountAtLastAlert < linesPerAlert {
			r.Line = e.line(i)
		}
		all = append(all, r)
	}
	return all
}

// Incident returns the incident of example i of the last batch, as of that example. It is zero if there is none.
func (s *Stepper) Incident(i int) incident.Status {
	member := &s.incidentByExample[i]
	if member.id == 0 {
		return incident.Status{}
	}
	status := incident.Status{ID: formatIncidentID(member.id), Rows: member.rowCount, UsualRows: int64(member.usualPeakRowCount)}
	if _, timed := s.eventTime(i); timed {
		status.Start = timeOfMillis(member.firstRowMillis)
	}
	return status
}

// rowTime returns the event time of example i, or the zero time.
func (s *Stepper) rowTime(i int) time.Time {
	if ms, timed := s.eventTime(i); timed {
		return timeOfMillis(ms)
	}
	return time.Time{}
}

// timeOfMillis converts Unix milliseconds. It returns the zero time for a year that JSON cannot hold.
func timeOfMillis(ms int64) time.Time {
	if t := time.UnixMilli(ms).UTC(); t.Year() >= 0 {
		return t
	}
	return time.Time{}
}

// chooseIncidentColumns selects the columns that an incident's report shows in its messages and its sample rows. It takes only columns that
// the model reads, so the values of an ignored column are never stored.
func (m *Model) chooseIncidentColumns() {
	var templates []int
	for j, in := range m.features {
		if in.Column == "" || in.Column == m.spec.Time.Column {
			continue
		}
		columns := []string{in.Column}
		at := slices.IndexFunc(m.spec.Columns, func(c tidemill.MemorySpec) bool { return c.Name == in.Column && c.Expr != "" })
		if at >= 0 {
			columns = expr.ReferencedColumns(m.spec.Columns[at].Expr)
		}
		columns = slices.DeleteFunc(columns, func(name string) bool { return slices.Contains(m.incidentSampleColumns, name) })
		if at >= 0 && strings.HasPrefix(strings.ToUpper(m.spec.Columns[at].Expr), "LOG_TEMPLATE(") {
			templates = append(templates, j)
			// The message comes first, because long lines are truncated.
			m.incidentSampleColumns = append(columns, m.incidentSampleColumns...)
			continue
		}
		m.incidentSampleColumns = append(m.incidentSampleColumns, columns...)
		if in.isCategory() {
			m.messageFeatureIndexes = append(m.messageFeatureIndexes, j)
		}
	}
	if templates != nil {
		m.messageFeatureIndexes = templates
	}
}

// message returns a short text for row i. An incident counts how many of its rows have each text. The text is the template of the row's log
// message. If the job has no log template, the text lists the row's category values.
func (e *AlertExplainer) message(i int) string {
	m := e.stepper.model
	var text []byte
	for _, j := range m.messageFeatureIndexes {
		column := e.valueColumns[j]
		if len(m.messageFeatureIndexes) == 1 && column != nil && column.IsValid(i) {
			return incident.CleanText(column.ValueStr(i))
		}
		text = appendPair(text, m.features[j].Column, column, i)
	}
	return incident.CleanText(string(text))
}

// line formats row i for an incident's sample of rows: its event time, and then name=value for each column.
func (e *AlertExplainer) line(i int) string {
	var text []byte
	if t := e.stepper.rowTime(i); !t.IsZero() {
		text = t.AppendFormat(text, time.RFC3339Nano)
	}
	for _, name := range e.stepper.model.incidentSampleColumns {
		for _, at := range e.batch.Schema().FieldIndices(name) {
			text = appendPair(text, name, e.batch.Column(at), i)
		}
	}
	return incident.CleanText(string(text))
}

// appendPair appends name=value for row i of a column, unless the column is nil or the value is missing.
func appendPair(dst []byte, name string, column arrow.Array, i int) []byte {
	if column == nil || column.IsNull(i) {
		return dst
	}
	if len(dst) > 0 {
		dst = append(dst, ' ')
	}
	return rows.AppendJSONValue(append(append(dst, name...), '='), column, i)
}

// describeValue returns the column and the input value that the score component with index term has in row i, such as: address "192.0.2.7".
// It returns "" if term is -1, or if the component is a burst of the whole stream.
func (e *AlertExplainer) describeValue(term, i int) string {
	m := e.stepper.model
	switch term {
	case -1, m.rateTerm():
		return ""
	case m.keyTerm():
		return e.Key(i)
	}
	return ReasonColumn(&m.features[term].FeatureSpec) + " " + formatJSONValue(e.appendColumnJSON(nil, term, i))
}
