package training

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/model/incident"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

const burstRows = 150

// loginsWithBurst returns ordinary logins. The row with the id burst is followed by the logins of one user from a new country, within
// the minutes before the next row. Their ids are negative.
func loginsWithBurst(from, to, burst int) []byte {
	text := logins(from, burst+1, ownCountry)
	for i := range burstRows {
		at := time.Date(2024, 1, 1, 0, 11*burst, 1+3*i, 0, time.UTC)
		text = fmt.Appendf(text, "%d,%s,u3,far,100.0\n", -1000*burst-i, at.Format(time.RFC3339))
	}
	_, rest, _ := strings.Cut(string(logins(burst+1, to, ownCountry)), "\n")
	return append(text, rest...)
}

// scoredRow is a row that a pipe has scored.
type scoredRow struct {
	id           int64
	score        float32
	alert        bool
	why          string
	incident     string
	incidentRows int64
}

// submitPipe submits a pipe, and returns its notes.
func submitPipe(t *testing.T, s *e2e.System, statement string) string {
	t.Helper()
	st, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "pipe.sql"})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(st.Notes, "\n")
}

func scoringPipe(into, model, from string) string {
	return fmt.Sprintf("INSERT INTO %s SELECT id, PREDICT(%s) AS odd FROM %s", into, model, from)
}

// scoredRows waits until a scoringPipe has read n rows, and returns them in the order of their ids, and the number of alerts.
func scoredRows(s *e2e.System, pipe string, n int64) (all []scoredRow, alerts int64) {
	s.Until("pipe "+pipe+" has read its rows", func() bool { return s.Status(pipe).Examples == n })
	s.Read(pipe, func(rec arrow.RecordBatch) {
		for i, id := range rec.Column(0).(*array.Int64).Int64Values() {
			all = append(all, scoredRow{
				id, rec.Column(1).(*array.Float32).Value(i), rec.Column(4).(*array.Boolean).Value(i), strings.Clone(rec.Column(5).(*array.String).Value(i)),
				strings.Clone(rec.Column(6).(*array.String).Value(i)), rec.Column(8).(*array.Int64).Value(i),
			})
			if all[len(all)-1].alert {
				alerts++
			}
		}
	})
	slices.SortFunc(all, func(a, b scoredRow) int { return cmp.Compare(a.id, b.id) })
	return all, alerts
}

// The job and all pipes on its rows count the same alerts, whatever the partitions. Other pipes say that they cannot.
func TestIncidentThroughEveryEntrance(t *testing.T) {
	t.Parallel()
	const n = 1500 + burstRows
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0", Slots: 2})
	for name, partitions := range map[string]int{"one": 1, "many": 16, "unrelated": 1} {
		s.Produce(name, partitions, loginsWithBurst(0, 1500, 200))
	}
	for _, name := range []string{"one", "many"} {
		submitAnomalies(t, s, name, name, "1 in 1000", "until_end: true")
	}
	one, many := s.Finish("one"), s.Finish("many")
	listed, err := s.Jobs().Incidents(s.Ctx, "one")
	if err != nil {
		t.Fatal(err)
	}
	burst := slices.MinFunc(listed, incident.Compare)
	if burst.Key != `user "u3"` || burst.Rows != burstRows || burst.Alerts < 3 || burst.Alerts > 8 || burst.Lines[0] == "" ||
		burst.Messages[0].Text != "far" || one.Digest != many.Digest {
		t.Errorf("the incident is %+v, and the digests are %s and %s", burst, one.Digest, many.Digest)
	}

	submitPipe(t, s, "INSERT INTO copy SELECT * FROM one")
	submitPipe(t, s, "INSERT INTO some SELECT * FROM one WHERE id < 1000")
	s.Until("the copies", func() bool { return s.Status("copy").Examples == n && s.Status("some").Examples == n })
	pipes := []struct{ name, model, from, note string }{
		{"direct", "one", "one", ""}, {"behind", "one", "copy", ""}, {"merged", "many", "many", "another order"},
		{"filtered", "one", "some", "cannot know"}, {"apart", "one", "unrelated", "has not counted"},
	}
	for _, p := range pipes {
		if notes := submitPipe(t, s, scoringPipe(p.name, p.model, p.from)); !strings.Contains(notes, p.note) || p.note == "" && strings.Contains(notes, "scores") {
			t.Errorf("pipe %s has the notes %q, want %q", p.name, notes, p.note)
		}
	}
	want, alerts := scoredRows(s, "direct", n)
	if alerts != one.Alerts.AllAlerts || want[0].incident != burst.ID || want[0].incidentRows != burstRows {
		t.Errorf("the pipe has %d alerts, and the job %d; the last row of the burst is %+v", alerts, one.Alerts.AllAlerts, want[0])
	}
	for _, name := range []string{"behind", "merged"} {
		if got, _ := scoredRows(s, name, n); !slices.Equal(got, want) {
			t.Errorf("pipe %s has other scores", name)
		}
	}
	for name, rows := range map[string]int64{"filtered": 1000 + burstRows, "apart": n} {
		got, _ := scoredRows(s, name, rows)
		if !slices.ContainsFunc(got[:burstRows], func(r scoredRow) bool { return r.alert }) {
			t.Errorf("pipe %s has no alert in the burst", name)
		}
		if got[0].incidentRows > burstRows+1 {
			t.Errorf("pipe %s counts %d rows in the burst", name, got[0].incidentRows)
		}
	}
}

// A pipe that follows a live job through a restart continues from a version, and gives the scores of a pipe that reads all rows at once.
func TestPipeResumesWithTheScoresOfTheJob(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{})
	s.Produce("logins", 1, logins(0, 700, ownCountry))
	const job = "model: odd\nstream: {topic: logins}\ntime: {column: ts}\nanomalies: {by: [user]}\ntrain: {snapshot: {every: 300 rows}}\n" +
		"columns: [{name: daily, count: '*', by: [user], within: 1d}]\n"
	s.Submit(e2e.Parse(t, []byte(job), nil))
	submitPipe(t, s, scoringPipe("live", "odd", "logins"))
	s.Add("logins", string(logins(700, 1234, ownCountry)))
	scoredRows(s, "live", 1234)
	s.Until("a version", func() bool { return s.Status("odd").Champion > 1 })
	s.Stop()

	s = e2e.Start(t, dir, node.Config{})
	s.Add("logins", string(loginsWithBurst(1234, 1800, 1500)))
	const n = 1800 + burstRows
	got, alerts := scoredRows(s, "live", n)
	submitPipe(t, s, scoringPipe("whole", "odd", "logins"))
	want, _ := scoredRows(s, "whole", n)
	s.Until("all rows are trained", func() bool { return s.Status("odd").Progress.Examples == n })
	if !slices.Equal(got, want) || alerts != s.Status("odd").Alerts.AllAlerts || alerts == 0 {
		t.Errorf("the pipe has %d alerts, and the job %d; equal scores: %v", alerts, s.Status("odd").Alerts.AllAlerts, slices.Equal(got, want))
	}
}

// A statement goes on filling the topic that it created with a model whose state has format 2, and so no columns for incidents.
func TestPipeFillsTopicWithoutIncidentColumns(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	s.Produce("logins", 1, logins(0, 500, ownCountry))
	for name, format := range map[string]int{"earlier": 2, "later": 0} {
		file := fmt.Appendf(nil, "model: %s\nstream: {topic: logins}\nanomalies: {by: [user]}\n", name)
		doc := e2e.Parse(t, file, nil)
		doc.Change(func(s *tidemill.Spec) { s.Former.AnomalyState = format })
		s.Submit(doc)
	}
	submitPipe(t, s, scoringPipe("alerts", "earlier", "logins"))
	s.Cancel("alerts")
	if notes := submitPipe(t, s, scoringPipe("alerts", "later", "logins")); !strings.Contains(notes, "lacks columns for the incidents") {
		t.Errorf("the notes are %q", notes)
	}
}
