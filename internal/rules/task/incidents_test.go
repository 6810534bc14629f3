package task

import (
	"testing"

	"github.com/tidemill/tidemill"
)

func TestSameCountLayout(t *testing.T) {
	for a := tidemill.RulesRequests; a <= tidemill.RulesNow; a++ {
		for b := tidemill.RulesRequests; b <= tidemill.RulesNow; b++ {
			anomalies := &tidemill.AnomalySpec{}
			if got := SameCountLayout(&tidemill.Spec{Rules: a, Anomalies: anomalies}, &tidemill.Spec{Rules: b, Anomalies: anomalies}); got != (a == b) {
				t.Errorf("jobs with anomalies of the editions %d and %d: got %v", a, b, got)
			}
			if !SameCountLayout(&tidemill.Spec{Rules: a}, &tidemill.Spec{Rules: b}) {
				t.Errorf("jobs with a label of the editions %d and %d differ", a, b)
			}
		}
	}
}
