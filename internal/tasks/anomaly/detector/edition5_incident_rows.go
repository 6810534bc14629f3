package detector

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/incident"
)

// rowsToGroup implements IncidentRows before edition.UsualPeaks. It returns the alerts and the other rows of bursts, which an
// incident.Log groups by their keys and causes.
func (e *AlertExplainer) rowsToGroup() (all []incident.Row) {
	s := e.step
	var why []byte
	for i, found := range s.result.Findings {
		if !found.InIncident {
			continue
		}
		b := &s.bursts[i]
		r := incident.Row{Number: int64(i) + 1, KeyID: s.keyID(i), BurstRows: b.rows, BurstAge: b.age, Vague: b.vague, Alert: s.IsAlert(i)}
		r.Time = s.rowTime(i)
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
