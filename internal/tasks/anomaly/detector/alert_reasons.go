package detector

import (
	"cmp"
	"encoding/json"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
	"github.com/tidemill/tidemill/jobs"
)

// Kind is the main way in which a feature's value is unusual, such as new, high or rare in combination with other values.
type Kind uint8

// The kinds of reasons.
const (
	RareCombination Kind = iota
	High
	Low
	New
	UnusualForKey
	Burst
)

var kindNames = [...]string{"rare combination", "high", "low", "new", "unusual for key", "burst"}

// kindCount returns the number of values of Kind that a job uses. Jobs of format 1 lack Burst.
func kindCount(s *tidemill.Spec) int {
	if task.HasIncidents(s) {
		return len(kindNames)
	}
	return int(Burst)
}

// termFeatures returns the feature to which each component of a job's score is attributed. The job's own features come first. A job that
// finds bursts has up to two more components: one for a burst of the whole stream, and one for a burst of a key. They are attributed to the
// event time and to the key's first column.
func termFeatures(s *tidemill.Spec) []tidemill.FeatureSpec {
	all := slices.Clip(s.Features)
	if task.HasIncidents(s) && s.Time.Column != "" {
		all = append(all, tidemill.FeatureSpec{Column: s.Time.Column, Part: jobs.PartRate})
		if by := s.Anomalies.By; len(by) > 0 {
			all = append(all, tidemill.FeatureSpec{Column: by[0]})
		}
	}
	return all
}

func (k Kind) String() string { return kindNames[k] }

// FeatureContribution is the contribution of one feature to a score.
type FeatureContribution struct {
	Score float64
	Kind  Kind
}

// DecodeAlertCause unpacks engine.AnomalyFinding.Reason, an integer that combines a feature's index and a Kind. ok is false if the job has
// no such feature.
func DecodeAlertCause(s *tidemill.Spec, reason int) (c jobs.AlertCause, ok bool) {
	features, kinds := termFeatures(s), kindCount(s)
	if reason < 0 || reason/kinds >= len(features) {
		return c, false
	}
	return alertCauseOfFeature(&features[reason/kinds], Kind(reason%kinds)), true
}

func alertCauseOfFeature(f *tidemill.FeatureSpec, k Kind) jobs.AlertCause {
	return jobs.AlertCause{Column: ReasonColumn(f), Part: f.Part, Reason: k.String()}
}

// ReasonColumn returns the name under which a feature appears in an alert's reasons. This is the name of the feature's column. A feature
// cross has no column, so it appears under its own name.
func ReasonColumn(f *tidemill.FeatureSpec) string { return cmp.Or(f.Column, f.Name) }

// AlertReason is one entry of the output column "why": a cause, the row's value, and the amount that it adds to the score.
type AlertReason struct {
	jobs.AlertCause
	Value        json.RawMessage `json:"value"`
	Contribution float64         `json:"contribution"`
}

// maxReasons is the largest number of reasons that are reported for one row.
const maxReasons = 3

// minorReason is the share of a row's largest score component below which a component is not among the row's main reasons.
const minorReason = 0.25

// AlertExplainer describes why the rows of a batch got their scores. It combines the score components that a Stepper has computed with
// the input values behind them. It reads the Stepper's buffers, so it is valid only until that Stepper gets its next batch.
type AlertExplainer struct {
	stepper *Stepper
	batch   arrow.RecordBatch
	// valueColumns holds the input column of each score component, followed by the columns of the key. The entry of a feature cross is nil.
	valueColumns                 []arrow.Array
	featureIndexesByContribution []int // buffer for the result of topContributors
}

// Explain returns the AlertExplainer of the last batch. rows are the rows of that batch, and plan is the job's plan. The caller
// releases the result.
func (s *Stepper) Explain(plan *feature.Plan, rows arrow.RecordBatch) (*AlertExplainer, error) {
	e, computed := &AlertExplainer{stepper: s, batch: rows}, plan.Computed()
	for _, f := range slices.Concat(termFeatures(s.model.spec), feature.WithSeriesFeatures(s.model.spec)[len(s.model.features):]) {
		var column arrow.Array
		at := rows.Schema().FieldIndices(f.Column)
		switch {
		case slices.ContainsFunc(computed, func(c feature.Column) bool { return c.Name == f.Column }):
			var err error
			if column, err = plan.Compute(rows, f.Column); err != nil {
				e.Release()
				return nil, err
			}
		case f.Column != "" && len(at) > 0:
			column = rows.Column(at[0])
			column.Retain()
		}
		e.valueColumns = append(e.valueColumns, column)
	}
	return e, nil
}

// Release frees the AlertExplainer's columns.
func (e *AlertExplainer) Release() {
	for _, c := range e.valueColumns {
		if c != nil {
			c.Release()
		}
	}
}

// appendColumnJSON appends the JSON of row i of e.valueColumns[column].
func (e *AlertExplainer) appendColumnJSON(dst []byte, column, i int) []byte {
	if e.valueColumns[column] == nil {
		return append(dst, "null"...)
	}
	return rows.AppendJSONValue(dst, e.valueColumns[column], i)
}

// topContributors returns the features with the largest positive contributions to the score of row i, the largest first.
func (e *AlertExplainer) topContributors(i int) []int {
	const least = 0.0005 // smaller contributions would be written as 0
	terms := e.stepper.FeatureContributions(i)
	e.featureIndexesByContribution = e.featureIndexesByContribution[:0]
	for j, t := range terms {
		if t.Score >= least {
			e.featureIndexesByContribution = append(e.featureIndexesByContribution, j)
		}
	}
	slices.SortStableFunc(e.featureIndexesByContribution, func(a, b int) int { return cmp.Compare(terms[b].Score, terms[a].Score) })
	return e.featureIndexesByContribution[:min(len(e.featureIndexesByContribution), maxReasons)]
}

// AppendReasonsJSON appends the reasons of row i as a JSON list. It is several times as fast as package json.
func (e *AlertExplainer) AppendReasonsJSON(dst []byte, i int) []byte {
	dst = append(dst, '[')
	for k, j := range e.topContributors(i) {
		if k > 0 {
			dst = append(dst, ',')
		}
		term := e.stepper.FeatureContributions(i)[j]
		dst = append(dst, e.stepper.model.reasonJSONPrefixes[j]...)
		dst = append(e.appendColumnJSON(append(dst, `,"value":`...), j, i), `,"reason":"`...)
		dst = append(append(dst, term.Kind.String()...), `","contribution":`...)
		dst = append(strconv.AppendFloat(dst, math.Round(1000*term.Score)/1000, 'f', -1, 64), '}')
	}
	return append(dst, ']')
}

// reasonJSONPrefix returns the beginning of a feature's entry in the output "why": an open JSON object with its column and part.
func reasonJSONPrefix(f *tidemill.FeatureSpec) []byte {
	text, _ := json.Marshal(struct { // strings always marshal
		Column string `json:"column"`
		Part   string `json:"part,omitempty"`
	}{ReasonColumn(f), f.Part})
	return text[:len(text)-1]
}

// Key describes the key of row i, such as: user "u114". It is empty in a job without a key.
func (e *AlertExplainer) Key(i int) string {
	var key []string
	for k, name := range e.stepper.model.spec.Anomalies.By {
		key = append(key, name+" "+formatJSONValue(e.appendColumnJSON(nil, len(e.stepper.model.reasonJSONPrefixes)+k, i)))
	}
	return strings.Join(key, " and ")
}

// DescribeReasons turns a value of the output column "why" into a sentence with its main reasons, such as: country "br" is unusual
// for user "u114". key describes the row's key, or is empty.
func DescribeReasons(why []byte, key string) string {
	var reasons []AlertReason
	if json.Unmarshal(why, &reasons) != nil {
		return string(why)
	}
	var clauses []string
	for _, kind := range distinctReasonKinds(reasons) {
		var subjects []string
		for _, r := range reasons {
			switch {
			case r.Reason != kind || r.Contribution < minorReason*reasons[0].Contribution:
			case r.Part == jobs.PartRate:
				subjects = append(subjects, "the stream")
			default:
				subjects = append(subjects, r.DisplayName()+" "+formatJSONValue(r.Value))
			}
		}
		if subjects == nil {
			continue
		}
		verb := " is "
		if len(subjects) > 1 {
			verb = " are "
		}
		switch kind {
		case RareCombination.String():
			kind = "rare in such a row"
		case Burst.String():
			kind = "in a burst"
		case UnusualForKey.String():
			kind = "unusual for " + cmp.Or(key, "its key")
		}
		clauses = append(clauses, strings.Join(subjects, " and ")+verb+kind)
	}
	return cmp.Or(strings.Join(clauses, "; "), "nothing is unusual")
}

func distinctReasonKinds(reasons []AlertReason) (kinds []string) {
	for _, r := range reasons {
		if !slices.Contains(kinds, r.Reason) {
			kinds = append(kinds, r.Reason)
		}
	}
	return kinds
}

// formatJSONValue formats a JSON value for a sentence.
func formatJSONValue(value json.RawMessage) string {
	const most = 60
	text := []rune(string(value))
	switch {
	case string(value) == "null":
		return "(missing)"
	case len(text) > most:
		return string(text[:most]) + "…"
	}
	return string(text)
}
