package predict

import (
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/features"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/jobs"
)

const lateLabelStatement = `CREATE MODEL m WITH (gate.mode = 'off', train.snapshot.every = '300 rows', train.batch = 50) AS
SELECT amount, k.tier,
  COUNT(*) OVER (PARTITION BY payments.card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) AS card_1d,
  AVG(label) OVER (PARTITION BY terminal ORDER BY ts RANGE BETWEEN INTERVAL '3' DAY PRECEDING AND CURRENT ROW) AS risk,
  EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '2' DAY) AS label
FROM payments LEFT JOIN cards k ON k.card = payments.card`

// lateLabelTables returns the lines of payments and of their chargebacks. Five payments share each time.
func lateLabelTables() (payments, chargebacks []string) {
	r := rand.New(rand.NewPCG(3, 4))
	for id := range 1500 {
		at := time.Date(2025, 1, 1, id/5, 0, 0, 0, time.UTC)
		payments = append(payments, fmt.Sprintf("%d,%s,c%d,t%d,%d", id, at.Format(time.RFC3339), r.IntN(4), r.IntN(6), 1+r.IntN(2)))
		if r.IntN(4) == 0 {
			chargebacks = append(chargebacks, fmt.Sprintf("%s,%d", at.Add(time.Duration(r.IntN(30))*time.Hour).Format(time.RFC3339), id))
		}
	}
	slices.Sort(chargebacks)
	return payments, chargebacks
}

// readByID returns the rows of a CSV file by their first column.
func readByID(t *testing.T, path string) map[string]map[string]string {
	t.Helper()
	text, err := os.ReadFile(path)
	check(t, err)
	lines, err := csv.NewReader(strings.NewReader(string(text))).ReadAll()
	check(t, err)
	all := map[string]map[string]string{}
	for _, line := range lines[1:] {
		all[line[0]] = map[string]string{}
		for k, name := range lines[0] {
			all[line[0]][name] = line[k]
		}
	}
	return all
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// trainStatement trains the model m of a statement to its end.
func trainStatement(t *testing.T, target connect.Target, path string) {
	c, err := target.Connect()
	check(t, err)
	defer c.Close()
	s, err := jobctl.PrepareSubmission(jobctl.SubmitOptions{File: path, UntilEnd: true})
	check(t, err)
	_, err = s.Send(t.Context(), c)
	check(t, err)
	_, err = jobctl.Wait(t.Context(), c, "m", jobctl.WaitCondition{State: tidemill.JobFinished, Champion: 5}, func(jobs.Status) {})
	check(t, err)
}

// Training, features, replays, explanations and evaluations agree on a model whose label comes from a second topic.
func TestLabelsFromASecondTopic(t *testing.T) {
	ctx, target, dir := t.Context(), clitest.StartNode(t), t.TempDir()
	write := func(name, header string, lines ...string) string {
		return clitest.WriteFile(t, dir, name, header+"\n"+strings.Join(lines, "\n")+"\n")
	}
	load := func(topic, header string, lines ...string) string {
		path := write(topic+".csv", header, lines...)
		_, err := ingest.Produce(ctx, ingest.Options{Target: target, Config: produce.Config{Topic: topic, Files: []string{path}}})
		check(t, err)
		return path
	}
	const header = "id,ts,card,terminal,amount"
	payments, chargebacks := lateLabelTables()
	load("cards", "card,tier", "c0,0", "c1,1", "c2,2", "c3,3")
	paymentsFile, labelsFile := load("payments", header, payments...), load("chargebacks", "ts,payment", chargebacks...)
	statement, out := write("m.sql", lateLabelStatement), filepath.Join(dir, "out.csv")
	table := func(rows, labels string) map[string]map[string]string {
		_, err := features.Run(ctx, features.Options{Job: statement, Input: rows, Labels: labels, Output: out, Target: target})
		check(t, err)
		return readByID(t, out)
	}
	want := table("", "")
	trainStatement(t, target, statement)
	equal := func(what string, got map[string]map[string]string, rows int, columns ...string) {
		if len(got) != rows {
			t.Errorf("%s has %d rows, not %d", what, len(got), rows)
		}
		for id, row := range got {
			for _, name := range columns {
				if row[name] != want[id][name] {
					t.Fatalf("%s: %s of payment %s is %q, not %q", what, name, id, row[name], want[id][name])
				}
			}
		}
	}
	settled := 0
	for _, row := range want {
		if row["label"] != "" {
			settled++
		}
	}
	equal("the job's topic", table("", ""), settled, "label", "card_1d", "risk", "k.tier")
	equal("the files", table(paymentsFile, labelsFile), len(payments), "label", "card_1d", "risk", "k.tier")
	_, err := Write(ctx, Options{Model: "m", Target: target, Path: write("later.csv", header, payments[702:]...), Replay: true}, out, nil)
	check(t, err)
	equal("the replay", readByID(t, out), len(payments)-702, "card_1d", "risk")

	var first *evaluator.Evaluation
	goal := evaluator.Options{Goals: []evalmetrics.Goal{{Metric: evalmetrics.Share, Wanted: 0.2}}}
	for _, o := range []Options{{}, {Path: "payments"}, {Path: paymentsFile, Labels: labelsFile}} {
		o.Model, o.Target = "m", target
		e, err := Evaluate(ctx, o, goal)
		check(t, err)
		if first == nil {
			first = e
		}
		if e.Version >= 5 || e.TooRecent == 0 || e.Rows != first.Rows || math.Abs(*e.LogLoss-*first.LogLoss) > 1e-9 ||
			e.Choices[0].Threshold == nil || !strings.Contains(e.Notes[0], "is measured in place of") {
			t.Errorf("%q: version %d has the loss %v on %d rows; the job's topic gave %v on %d; notes %q", o.Path, e.Version, *e.LogLoss, e.Rows, *first.LogLoss, first.Rows, e.Notes)
		}
	}
	if _, err := Evaluate(ctx, Options{Model: "m@5", Target: target}, goal); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "--all") {
		t.Errorf("a version that is too new: %v", err)
	}
	if e, err := Evaluate(ctx, Options{Model: "m@5", Target: target}, evaluator.Options{All: true}); err != nil || e.Rows != int64(settled) {
		t.Errorf("with --all: %+v, %v", e, err)
	}

	explained := func(ids ...int) map[string]map[string]string {
		lines := []string{"9999,2025-03-01T00:00:00Z,c0,t0,1"}
		for _, id := range ids {
			lines = append(lines, payments[id])
		}
		all := map[string]map[string]string{}
		check(t, Explain(ctx, Options{Model: "m", Target: target, Path: write("alerts.csv", header, lines...)}, func(e *Explanation) error {
			var columns map[string]*float64
			if err := json.Unmarshal(e.Columns, &columns); err != nil || e.Past != (e.Row > 0) {
				return fmt.Errorf("%+v: %w", e, err)
			}
			if e.Row > 0 {
				row := map[string]string{}
				for name, x := range columns {
					if x != nil {
						row[name] = strconv.FormatFloat(*x, 'g', -1, 64)
					}
				}
				all[strconv.Itoa(ids[e.Row-1])] = row
			}
			return nil
		}))
		return all
	}
	equal("the explanations", explained(1499, 704, 700, 703, 701, 702, 3, 1400, 250), 9, "card_1d", "risk", "k.tier")
	load("cards", "card,tier", "c0,7", "c1,7", "c2,7", "c3,7")
	equal("the explanations after a change of the table", explained(704, 3), 2, "card_1d", "risk", "k.tier")

	// Without the topic, the replica refuses a past event.
	serving, err := target.ServingAddress()
	check(t, err)
	for at, refused := range map[string]bool{"2025-01-05": true, "2025-03-01": false} {
		o := Options{Model: "m", Target: target, Serving: serving, StreamURL: "no such scheme://", Rows: []string{"card=c0,terminal=t0,amount=1,ts=" + at + "T00:00:00Z"}}
		err := Explain(ctx, o, func(*Explanation) error { return nil })
		if refusesPastEvent(err) != refused || (err != nil) != refused {
			t.Errorf("%s, without the topic: %v", at, err)
		}
	}
}
