package training

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
	"github.com/tidemill/tidemill/trainer/judge"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// logins returns rows of 30 users who each keep to one of ten countries, as CSV. country may choose another one for a row.
func logins(from, to int, country func(id, own int) int) []byte {
	text := []byte("id,ts,user,country,size\n")
	for id := from; id < to; id++ {
		r := rand.New(rand.NewPCG(uint64(id), 2))
		at, user := time.Date(2024, 1, 1, 0, 11*id, 0, 0, time.UTC), r.IntN(30)
		text = fmt.Appendf(text, "%d,%s,u%d,c%d,%.1f\n", id, at.Format(time.RFC3339), user, country(id, user%10), 100+10*r.NormFloat64())
	}
	return text
}

func ownCountry(_, own int) int { return own }

func submitAnomalies(t *testing.T, s *e2e.System, name, topic, alerts, train string) {
	t.Helper()
	const job = "model: %s\nstream: {topic: %s}\ntime: {column: ts}\nanomalies: {by: [user], alerts: %s}\ntrain: {%s}\n"
	s.Submit(e2e.Parse(t, fmt.Appendf(nil, job, name, topic, alerts, train), nil))
}

func hasNotice(s *e2e.System, job, kind string) bool {
	return slices.ContainsFunc(s.Status(job).Problems, func(p jobs.Problem) bool { return p.Kind == kind })
}

// The bits depend neither on the partitions nor on a restart. A pipe finds the anomalies of a backlog that the model has
// counted already.
func TestAnomalies(t *testing.T) {
	t.Parallel()
	const n = 4000
	planted := []int64{2500, 3000, 3500}
	rows := logins(0, n, func(id, own int) int {
		if slices.Contains(planted, int64(id)) {
			return (own + 1) % 10
		}
		return own
	})
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2})
	s.Produce("one", 1, rows)
	s.Produce("many", 16, rows)
	const train = "until_end: true, snapshot: {every: 1024 rows, keep: 100}"
	submitAnomalies(t, s, "one", "one", "1 in 500", train)
	one := s.Finish("one")
	submitAnomalies(t, s, "many", "many", "1 in 500", train)
	s.Until("a snapshot", func() bool { return s.Status("many").SnapshotExamples > 0 })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{Slots: 2})
	if many := s.Finish("many"); many.Digest != one.Digest || many.Alerts.Alerts != one.Alerts.Alerts {
		t.Errorf("with 16 partitions and a restart: %v, %v; with one: %v, %v", many.Digest, many.Alerts, one.Digest, one.Alerts)
	}
	s.CheckRebuild("many")

	pipe := "INSERT INTO alerts SELECT id, PREDICT(one) AS odd FROM one QUALIFY odd_alert AND size > 0"
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(pipe), File: "alerts.sql"}); err != nil {
		t.Fatal(err)
	}
	s.Until("all rows are scored", func() bool { return s.Status("alerts").Examples == n })
	var found []int64
	total := 0
	s.Read("alerts", func(rec arrow.RecordBatch) {
		why := rec.Column(rec.Schema().FieldIndices("odd_why")[0]).(*array.String)
		for i, id := range rec.Column(0).(*array.Int64).Int64Values() {
			if strings.HasPrefix(why.Value(i), `[{"column":"country"`) {
				found = append(found, id)
			}
			total++
		}
	})
	slices.Sort(found)
	if !slices.Equal(found, planted) || total > 20 {
		t.Errorf("%d alerts; those for the country are %v, want %v", total, found, planted)
	}
}

// Served scores follow the stream between versions, a flood raises a notice, and a rollback holds until it is released.
func TestAnomaliesInAnIncident(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	s.Produce("logins", 1, logins(0, 4096, ownCountry))
	submitAnomalies(t, s, "odd", "logins", "1 in 2000", "snapshot: {every: 4096 rows}")
	ask := func() (score float64, alert bool) {
		_, text := post(t, s, "/v1/models/odd:predict", `{"instances": [{"ts": "2024-02-01T00:00:00Z", "user": "u1", "country": "c99", "size": 100}]}`)
		var answer struct {
			Predictions []struct {
				Prediction float64
				Alert      bool
			}
		}
		if json.Unmarshal(text, &answer) != nil || len(answer.Predictions) == 0 {
			return 0, false
		}
		return answer.Predictions[0].Prediction, answer.Predictions[0].Alert
	}
	var first float64
	s.Until("a new country is an alert", func() (alert bool) {
		first, alert = ask()
		return alert
	})
	if hasNotice(s, "odd", jobs.NoticeAlerts) {
		t.Errorf("a notice before the flood: %v", s.Status("odd").Alerts)
	}

	s.Add("logins", string(logins(4096, 5120, func(int, int) int { return 99 })))
	s.Until("the notice", func() bool { return hasNotice(s, "odd", jobs.NoticeAlerts) })
	s.Until("a live update", func() bool {
		score, _ := ask()
		return score < first/2
	})
	if st := s.Status("odd"); st.Champion != 1 || st.Alerts.Reasons[0].Column != "country" {
		t.Errorf("version %d serves, and the reasons are %v", st.Champion, st.Alerts.Reasons)
	}

	order := func(kind string) {
		if _, err := s.Judge().ByHand(s.Ctx, judge.Order{Kind: kind, Model: "odd", By: "ann", Why: "a test"}); err != nil {
			t.Fatal(err)
		}
	}
	decided := func(version int) {
		s.Until("a decision", func() bool {
			all := s.Versions("odd")
			return len(all) >= version && all[version-1].Reason != ""
		})
	}
	s.Add("logins", string(logins(5120, 8192, ownCountry)))
	s.Until("version 2", func() bool { return s.Status("odd").Champion == 2 })
	order(gate.KindRollback)
	s.Add("logins", string(logins(8192, 12288, ownCountry)))
	decided(3)
	s.Until("the score of version 1", func() bool {
		score, _ := ask()
		return score == first && s.Status("odd").Champion == 1
	})
	order(gate.KindPromote)
	s.Add("logins", string(logins(12288, 16384, ownCountry)))
	s.Until("version 4", func() bool { return s.Status("odd").Champion == 4 })
}

func TestFullTableOfAnomalies(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("logins", 1, logins(0, 6000, ownCountry))
	submitAnomalies(t, s, "odd", "logins", "1 in 100", "max_rows: 640")
	s.Until("all rows are trained", func() bool {
		a := s.Status("odd").Alerts
		return a != nil && s.Status("odd").Progress.Examples == 6000
	})
	if a := s.Status("odd").Alerts; !hasNotice(s, "odd", jobs.NoticeFull) || a.ShareOfRows() > 0.02 {
		t.Errorf("%v, with the problems %v", a, s.Status("odd").Problems)
	}
}
