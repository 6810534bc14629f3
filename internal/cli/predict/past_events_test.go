package predict

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/stream/produce"
)

// Predictions of past events equal those of a replay, also where the replica refuses them.
func TestPredictionsOfPastEvents(t *testing.T) {
	target, dir := clitest.StartNode(t), t.TempDir()
	const header = "id,ts,card,terminal,amount\n"
	payments, _ := lateLabelTables()
	path := clitest.WriteFile(t, dir, "payments.csv", header+strings.Join(payments, "\n")+"\n")
	_, err := ingest.Produce(t.Context(), ingest.Options{Target: target, Config: produce.Config{Topic: "payments", Files: []string{path}}})
	check(t, err)
	trainStatement(t, target, clitest.WriteFile(t, dir, "m.sql", `CREATE MODEL m WITH (gate.mode = 'off', train.snapshot.every = '300 rows', train.batch = 50) AS
SELECT COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE INTERVAL '1' DAY PRECEDING) AS n, terminal, amount AS label FROM payments`))
	predict := func(o Options) (all []string) {
		t.Helper()
		o.Model, o.Target = "m@5", target
		check(t, Run(t.Context(), o, func(p Prediction) error {
			if p.Row != int64(len(all)) {
				t.Errorf("prediction %d is for row %d", len(all), p.Row)
			}
			all = append(all, fmt.Sprint(p.Prediction))
			return nil
		}))
		return all
	}
	want := predict(Options{Path: path, Replay: true})
	if got := predict(Options{Path: path}); strings.Join(got, " ") != strings.Join(want, " ") {
		t.Errorf("the whole file gets %v, and its replay %v", got, want)
	}
	const live = "9999,2025-03-01T00:00:00Z,c0,t0,1\n"
	if got := predict(Options{Stdin: strings.NewReader(header + live + payments[703] + "\n" + live)}); len(got) != 3 || got[1] != want[703] || got[0] != got[2] {
		t.Errorf("a past event between live ones: %v, want %s for it", got, want[703])
	}
}
