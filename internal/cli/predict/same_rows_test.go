package predict

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/backtestinput"
	"github.com/tidemill/tidemill/internal/cli/clitest"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/features"
	"github.com/tidemill/tidemill/internal/cli/ingest"
	"github.com/tidemill/tidemill/internal/cli/input"
	"github.com/tidemill/tidemill/internal/node/backtest"
	"github.com/tidemill/tidemill/internal/quality/evaluator"
	"github.com/tidemill/tidemill/internal/stream/produce"
)

const untidyStatement = `CREATE MODEL m WITH (gate.mode = 'off', train.snapshot.every = '200 rows', train.batch = 50, dedup.column = 'id', dedup.within = '1d',
  time.max_out_of_order = '1h', time.zone = 'Asia/Tokyo') AS
SELECT amount, k.tier,
  COUNT(*) OVER (PARTITION BY payments.card ORDER BY ts RANGE BETWEEN INTERVAL '1' DAY PRECEDING AND CURRENT ROW) AS card_1d,
  EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = payments.id AND c.ts BETWEEN payments.ts AND payments.ts + INTERVAL '2' HOUR) AS label
FROM payments LEFT JOIN cards k ON k.card = payments.card WHERE k.tier > 0`

// untidyTables returns payments with local times, and their chargebacks. Some payments are late, repeated or without a time. The
// chargebacks begin late, and have an outage.
func untidyTables() (payments, chargebacks []string) {
	r := rand.New(rand.NewPCG(5, 6))
	for id := range 3000 {
		at := time.Date(2025, 1, 1, 0, 10*id, 0, 0, time.UTC)
		if id%97 == 50 {
			at = at.Add(-30 * time.Minute)
		}
		ts := at.Format(time.DateTime)
		if id%211 == 100 {
			ts = ""
		}
		payments = append(payments, fmt.Sprintf("%d,%s,c%d,%d", id, ts, r.IntN(4), 1+r.IntN(9)))
		if id%53 == 7 {
			payments = append(payments, payments[len(payments)-1])
		}
		if r.IntN(3) == 0 && ts != "" && id > 400 && (id < 1200 || id > 1900) {
			chargebacks = append(chargebacks, fmt.Sprintf("%s,%d", at.Add(time.Duration(r.IntN(60))*time.Minute).Format(time.DateTime), id))
		}
	}
	slices.Sort(chargebacks)
	return payments, chargebacks
}

// features, evaluate and backtest see the rows of the trained job with its values, and count the others as the job and its pipe do.
func TestCommandsSeeTheRowsOfTheJob(t *testing.T) {
	ctx, target, dir := t.Context(), clitest.StartNode(t), t.TempDir()
	write := func(name, header string, lines ...string) string {
		return clitest.WriteFile(t, dir, name, header+"\n"+strings.Join(lines, "\n")+"\n")
	}
	const header = "id,ts,card,amount"
	payments, chargebacks := untidyTables()
	paymentsFile, labelsFile := write("payments.csv", header, payments...), write("chargebacks.csv", "ts,payment", chargebacks...)
	for topic, path := range map[string]string{"payments": paymentsFile, "chargebacks": labelsFile, "cards": write("cards.csv", "card,tier", "c0,0", "c1,1", "c2,2", "c3,3")} {
		_, err := ingest.Produce(ctx, ingest.Options{Target: target, Config: produce.Config{Topic: topic, Files: []string{path}}})
		check(t, err)
	}
	statement, out := write("m.sql", untidyStatement), filepath.Join(dir, "out.csv")
	trainStatement(t, target, statement)
	c, err := target.Connect()
	check(t, err)
	defer c.Close()
	status, err := connect.CallJobService(ctx, c, "m", c.Jobs.Get)
	check(t, err)

	ofJob, err := features.Run(ctx, features.Options{Job: statement, Output: out, Target: target})
	check(t, err)
	want, leftOut := readByID(t, out), ofJob.LeftOut
	maps.DeleteFunc(want, isUnlabelled)
	maps.Copy(leftOut, status.LabelJoins[0].LeftOut)
	// The job's topic also has rows that the join has counted. Of the others, the job skips those that are excluded or repeated.
	ofFile, err := features.Run(ctx, features.Options{Job: statement, Input: paymentsFile, Labels: labelsFile, Output: out, Target: target})
	check(t, err)
	leftOut[tidemill.Excluded] = ofFile.LeftOut[tidemill.Excluded]
	leftOut[tidemill.Repeated] = status.LabelJoins[0].Written - status.Examples - leftOut[tidemill.Excluded]
	for _, reason := range []string{"outage", "young", "untimed", tidemill.Excluded, tidemill.Repeated} {
		if leftOut[reason] == 0 {
			t.Fatalf("no row is left out as %s: %v", reason, leftOut)
		}
	}
	if int64(len(want)) != status.Examples {
		t.Errorf("the job has trained on %d rows, and its table has %d", status.Examples, len(want))
	}
	same := func(what string, counts map[string]int64, columns ...string) {
		t.Helper()
		got := readByID(t, out)
		maps.DeleteFunc(got, isUnlabelled)
		if len(got) != len(want) || !maps.Equal(counts, leftOut) {
			t.Errorf("%s has %d rows and leaves out %v, not %d and %v", what, len(got), counts, len(want), leftOut)
		}
		for id, row := range got {
			if at := slices.IndexFunc(columns, func(name string) bool { return row[name] != want[id][name] }); at >= 0 {
				t.Fatalf("%s: payment %s is %v, not %v", what, id, row, want[id])
			}
		}
	}
	wantLoss, err := Evaluate(ctx, Options{Model: "m", Target: target}, evaluator.Options{All: true})
	check(t, err)

	for _, rows := range []string{paymentsFile, "payments"} {
		table, err := features.Run(ctx, features.Options{Job: statement, Input: rows, Labels: labelsFile, Output: out, Target: target})
		check(t, err)
		same("features of "+rows, table.LeftOut, "label", "card_1d", "k.tier")

		e, err := Evaluate(ctx, Options{Model: "m", Target: target, Path: rows, Labels: labelsFile}, evaluator.Options{All: true})
		check(t, err)
		if e.Rows != wantLoss.Rows || math.Abs(*e.LogLoss-*wantLoss.LogLoss) > 1e-9 || !maps.Equal(e.LeftOut, leftOut) {
			t.Errorf("evaluate of %s: loss %v on %d rows without %v, not %v on %d without %v", rows, *e.LogLoss, e.Rows, e.LeftOut, *wantLoss.LogLoss, wantLoss.Rows, leftOut)
		}

		same("backtest of "+rows, backtestAllRows(t, backtestinput.Options{Args: []string{statement}, Rows: rows, Labels: labelsFile, Target: target}, out), "label", "k.tier")
	}

	// A replay answers every row in its place, also in a file that must be sorted.
	slices.Reverse(payments)
	var answered int64
	check(t, Run(ctx, Options{Model: "m", Target: target, Path: write("reversed.csv", header, payments...), Replay: true}, func(p Prediction) error {
		if p.Row != answered {
			return fmt.Errorf("answer %d is for row %d", answered, p.Row)
		}
		answered++
		return nil
	}))
	if answered != int64(len(payments)) {
		t.Errorf("%d answers for %d rows", answered, len(payments))
	}
}

func isUnlabelled(_ string, row map[string]string) bool { return row["label"] == "" }

// Windows and dedup count the rows from before the labels begin and from an outage, as SQL does.
func TestWindowsCountRowsWithUnknownLabels(t *testing.T) {
	ctx, target, dir := t.Context(), clitest.StartNode(t), t.TempDir()
	const n, cards, repeatAfter = 3000, 4, 100
	payments, chargebacks := "id,ts,card,amount\n", "ts,payment\n"
	for id := range n {
		ts := time.Date(2025, 1, 1, 0, 10*id, 0, 0, time.UTC).Format(time.RFC3339)
		payments += fmt.Sprintf("%d,%s,c%d,%d\n", id, ts, id%cards, id%7)
		if id >= repeatAfter && id%10 == 0 {
			payments += fmt.Sprintf("%d,%s,c0,1\n", id-repeatAfter, ts)
		}
		if id%3 == 0 && id > n/2 && (id < 2000 || id > 2400) {
			chargebacks += fmt.Sprintf("%s,%d\n", ts, id)
		}
	}
	paymentsFile, labelsFile := clitest.WriteFile(t, dir, "payments.csv", payments), clitest.WriteFile(t, dir, "chargebacks.csv", chargebacks)
	for topic, path := range map[string]string{"payments": paymentsFile, "chargebacks": labelsFile} {
		_, err := ingest.Produce(ctx, ingest.Options{Target: target, Config: produce.Config{Topic: topic, Files: []string{path}}})
		check(t, err)
	}
	statement, out := clitest.WriteFile(t, dir, "m.sql", `CREATE MODEL m WITH (gate.mode = 'off', train.snapshot.every = '200 rows', train.batch = 50,
  dedup.column = 'id', dedup.within = '2d') AS
SELECT amount, COUNT(*) OVER (PARTITION BY card ORDER BY ts RANGE INTERVAL '30' DAY PRECEDING) AS n,
  EXISTS (SELECT 1 FROM chargebacks c WHERE c.payment = p.id AND c.ts BETWEEN p.ts AND p.ts + INTERVAL '2' HOUR) AS label
FROM payments p`), filepath.Join(dir, "out.csv")
	trainStatement(t, target, statement)
	c, err := target.Connect()
	check(t, err)
	defer c.Close()
	status, err := connect.CallJobService(ctx, c, "m", c.Jobs.Get)
	check(t, err)

	checkRows := func(what string, hasWindow bool) {
		t.Helper()
		got := readByID(t, out)
		maps.DeleteFunc(got, isUnlabelled)
		if int64(len(got)) != status.Examples || got["1600"] == nil || got["2450"] == nil {
			t.Fatalf("%s has %d rows with a label, and the job has trained on %d", what, len(got), status.Examples)
		}
		for id := range n {
			row := got[strconv.Itoa(id)]
			if row != nil && (id < n/2-20 || id > 2020 && id < 2380 || hasWindow && row["n"] != strconv.Itoa(id/cards+1)) {
				t.Fatalf("%s: payment %d is %v", what, id, row)
			}
		}
	}
	for _, o := range []features.Options{{}, {Input: paymentsFile, Labels: labelsFile}} { // the job's topic, and the files
		o.Job, o.Output, o.Target = statement, out, target
		_, err := features.Run(ctx, o)
		check(t, err)
		checkRows("features of "+cmp.Or(o.Input, "m.rows"), true)
	}
	counts := backtestAllRows(t, backtestinput.Options{Args: []string{statement}, Rows: paymentsFile, Labels: labelsFile, Target: target}, out)
	checkRows("backtest", false)
	j := status.LabelJoins[0]
	j.LeftOut[tidemill.Repeated] = j.Written - status.Examples
	if !maps.Equal(counts, j.LeftOut) {
		t.Errorf("the backtest leaves out %v, and the job %v", counts, j.LeftOut)
	}
}

// backtestAllRows writes the rows of a backtest that scores from the first row on, and returns the counts of the rows that it leaves out.
func backtestAllRows(t *testing.T, o backtestinput.Options, output string) map[string]int64 {
	table, err := input.CreateOutputTable(output, nil)
	check(t, err)
	cfg := backtest.Config{Output: table, Step: 500}
	cfg.From, err = backtest.ParseRowOrTimePosition("0 rows")
	check(t, err)
	done, err := backtestinput.Resolve(t.Context(), o, &cfg)
	check(t, err)
	defer done()
	result, err := backtest.Run(t.Context(), cfg)
	check(t, table.Close(err))
	maps.Copy(result.LeftOut, result.Replays[0].Skipped)
	return result.LeftOut
}
