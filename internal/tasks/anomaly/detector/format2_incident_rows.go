package detector

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/incident"
)

// rowsToGroup does the work of IncidentRows for jobs of format 2. It returns the batch's alerts and all its rows that are in
// a burst. An incident.Log later groups these rows into incidents by key and cause.
func (e *AlertExplainer) rowsToGroup() (all []incident.Row) {
	s := e.stepper
	var why []byte
	for i, found := range s.result.Findings {
		if !found.InIncident {
			continue
		}
		b := &s.burstByExample[i]
		r := incident.Row{
			Number: int64(i) + 1, KeyID: s.keyID(i), BurstRows: b.rowCount, BurstAge: b.timeSinceStart, Vague: b.causeIsUncertain,
			Alert: s.IsAlert(i),
		}
		r.Time = s.rowTime(i)
		var cause int
		r.CauseID, cause = s.causeOfIncident(i)
		if r.Alert {
			why = e.AppendReasonsJSON(why[:0], i)
			r.Tail, r.Cause = s.tailProbabilities[i], e.describeValue(cause, i)
			if r.KeyID != 0 {
				r.Key = e.Key(i)
			}
			r.Why = DescribeReasons(why, r.Key)
		}
		all = append(all, r)
	}
	return all
}

// causeOfIncident returns an id for the reason why example i is unusual. Rows with the same id are grouped into one incident. term is the
// index of the score component whose input value, such as an address, is shown as the incident's cause. It is -1 if there is no such value.
func (s *Stepper) causeOfIncident(i int) (id uint64, term int) {
	m := s.model
	if b := &s.burstByExample[i]; b.addedScore > 0 {
		return s.exampleIDs(i, m.rateTableIndex)[1+b.substreamIndex], m.scoreIndexBySubstream[b.substreamIndex]
	}
	if key := s.keyID(i); key != 0 {
		return key, m.keyTerm()
	}
	reason := s.result.Findings[i].Reason
	term = reason / kindCount(m.spec)
	if c := slices.Index(m.scoreIndexBySubstream, term); c >= 0 && s.exampleIDs(i, m.rateTableIndex)[1+c] != noSubstream {
		return s.exampleIDs(i, m.rateTableIndex)[1+c], term
	}
	return tidemill.Mix(uint64(term) + 1), -1
}
