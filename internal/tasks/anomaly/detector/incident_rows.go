package detector

import (
	"slices"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/model/incident"
)

// IncidentRows implements progress.IncidentStepper.
func (s *Stepper) IncidentRows(plan *feature.Plan, rows arrow.RecordBatch) ([]incident.Row, error) {
	e, err := s.Explain(plan, rows)
	if err != nil {
		return nil, err
	}
	defer e.Release()
	return e.IncidentRows(), nil
}

// IncidentRows describes the alerts of the batch, and its other rows that are in a burst. Their numbers count from the batch's
// first row.
func (e *AlertExplainer) IncidentRows() (all []incident.Row) {
	s := e.step
	var why []byte
	for i, found := range s.result.Findings {
		if !found.InIncident {
			continue
		}
		b := &s.bursts[i]
		r := incident.Row{Number: int64(i) + 1, KeyID: s.keyID(i), BurstRows: b.rows, BurstAge: b.age, Vague: b.vague, Alert: s.IsAlert(i)}
		if t, timed := s.eventTime(i); timed && time.UnixMilli(t).UTC().Year() >= 0 {
			r.Time = time.UnixMilli(t).UTC()
		}
		var cause int
		r.CauseID, cause = s.causeOfIncident(i)
		if r.Alert {
			why = e.AppendReasonsJSON(why[:0], i)
			r.Tail, r.Cause = s.tails[i], e.describeValue(cause, i)
			if r.KeyID != 0 {
				r.Key = e.Key(i)
			}
			r.Why = DescribeReasons(why, r.Key)
		}
		all = append(all, r)
	}
	return all
}

// causeOfIncident returns the id that groups example i with others, and the index of the term whose value names that group.
// The index is -1 if no value does.
func (s *Stepper) causeOfIncident(i int) (id uint64, term int) {
	m := s.m
	if b := &s.bursts[i]; b.term > 0 {
		return s.exampleIDs(i, m.rateTable)[1+b.source], m.sourceTerms[b.source]
	}
	if key := s.keyID(i); key != 0 {
		return key, m.keyTerm()
	}
	reason := s.result.Findings[i].Reason
	term = reason / kindCount(m.spec)
	if c := slices.Index(m.sourceTerms, term); c >= 0 && s.exampleIDs(i, m.rateTable)[1+c] != noSource {
		return s.exampleIDs(i, m.rateTable)[1+c], term
	}
	return tidemill.Mix(uint64(term) + 1), -1
}

// describeValue describes the value of a term in row i, such as: address "192.0.2.7".
func (e *AlertExplainer) describeValue(term, i int) string {
	m := e.step.m
	switch term {
	case -1, m.rateTerm():
		return ""
	case m.keyTerm():
		return e.Key(i)
	}
	return ReasonColumn(&m.inputs[term].FeatureSpec) + " " + formatJSONValue(e.appendColumnJSON(nil, term, i))
}
