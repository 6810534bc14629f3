package progress

import (
	"bytes"
	"slices"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/incident"
)

// The count of recent alerts is exact however many there are, and survives a snapshot with the incidents.
func TestAlertsAreCountedExactly(t *testing.T) {
	job := &tidemill.Spec{Anomalies: &tidemill.AnomalySpec{Alerts: 1000}}
	isAlert := func(example int64) bool { return example%100_000 > 90_000 || example%1000 == 7 }
	s := NewForJob(job)
	for first := int64(0); first < 300_000; first += 750 {
		outs := make([]Outcome, 750)
		for i := range outs {
			var alert float32
			if isAlert(first + int64(i) + 1) {
				alert = 1
			}
			outs[i] = NewAnomalyOutcome(0, alert, engine.AnomalyFinding{})
		}
		rows, err := EncodeIncidentRows([]incident.Row{{Number: 3, Alert: true, Tail: 1e-5, Why: "a <b>"}})
		if err == nil {
			err = s.AddIncidentRows(rows)
		}
		if err == nil {
			err = s.Add(0, first, AppendEncodedOutcomes(nil, outs), nil)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	data, err := s.AppendBinary(nil)
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := Load(data)
	if err != nil {
		t.Fatal(err)
	}
	if again, _ := loaded.AppendBinary(nil); !bytes.Equal(again, data) || !slices.Equal(loaded.Incidents(), s.Incidents()) {
		t.Error("the state has changed")
	}

	got := loaded.RecentAnomalyAlerts(job)
	var recent, all int64
	for example := int64(1); example <= 300_000; example++ {
		if isAlert(example) {
			all++
		}
		if isAlert(example) && example > 300_000-got.Rows {
			recent++
		}
	}
	if got.Alerts != recent || got.AllAlerts != all || got.Rows < 20_000 || got.Rows > 22_000 || got.AllIncidents != 400 {
		t.Errorf("%+v, want %d of %d alerts", got, recent, all)
	}
	if newest := loaded.Incidents()[0]; newest.FirstAlert != 299_253 || len(loaded.incidents.Marks) > 150 {
		t.Errorf("the newest incident is %+v, and there are %d marks", newest, len(loaded.incidents.Marks))
	}
}
