package versions

import (
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/bench/workload"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
)

// tunedFraud is a logistic model on the example's aggregates, with buckets that suit the data.
const tunedFraud = `
model: tuned
stream: {topic: payments}
label: {column: fraud}
time: {column: ts}
columns:
  - {name: card_1h, count: "*", by: [card], within: 1h}
  - {name: card_1d, count: "*", by: [card], within: 1d}
  - {name: spent_1h, sum: amount, by: [card], within: 1h}
features:
  - {name: amount, column: amount, log1p: true}
  - {column: shop}
  - {column: country}
  - {name: often, column: card_1h, bucketize: {edges: [2, 3, 4, 6, 9]}}
  - {name: day, column: card_1d, bucketize: {edges: [2, 3, 5, 8, 12, 20]}}
  - {name: spent, column: spent_1h, log1p: true}
architecture: {kind: logistic}
train: {batch: 64, snapshot: {every: 10000 rows}}
gate: {prove: harm, min_examples: 5000}
`

// TestFraud runs the whole fraud example, and requests a prediction for each payment before appending it. A card's
// recent activity reveals a stolen card, so a job without windowed aggregates does worse. A job that names only its
// label finds the aggregates itself. A fourth job gets its labels from chargebacks up to seven days later; it learns
// from the same rows and serves equally well.
func TestFraud(t *testing.T) {
	testrun.SkipUnlessLong(t, "it trains five jobs on 80,000 rows, and other tests take the same paths")
	if raceDetector {
		t.Skip("it takes minutes under the race detector")
	}
	// Rows are appended in small groups. A stolen card pays again after about 30 payments, and its previous payment
	// must be in the topic by then.
	const rows, trained, each = 80_000, 70_000, 10
	back := filepath.Join(t.TempDir(), "chargebacks.csv")
	text, err := exec.CommandContext(t.Context(), "go", "run", "../../../../examples/fraud/gen.go", fmt.Sprint(rows), back).Output()
	if err != nil {
		t.Fatal(err)
	}
	yaml, err := os.ReadFile("../../../../examples/fraud/job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	head, lines := lines[0], lines[1:]
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	add := func(from, to int) {
		t.Helper()
		_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
			Topic: "payments", KeyColumn: "card", ID: fmt.Sprint(from), Read: file.Options{Format: file.CSV},
			Stdin: strings.NewReader(head + "\n" + strings.Join(lines[from:to], "\n") + "\n"),
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	add(0, trained)
	chargebacks, err := os.ReadFile(back)
	if err != nil {
		t.Fatal(err)
	}
	s.Produce("chargebacks", 1, chargebacks)
	statement, err := os.ReadFile("../../../../examples/fraud/chargebacks.sql")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: statement, File: "chargebacks.sql", UntilEnd: true}); err != nil {
		t.Fatal(err)
	}
	s.Submit(e2e.Parse(t, yaml, nil))
	s.Submit(e2e.Parse(t, yaml, func(sp *tidemill.Spec) {
		sp.Model, sp.Columns = "plain", nil
		sp.Features, sp.Gate.Mode = sp.Features[:4], tidemill.GateOff // this model is too weak to pass the gate on so few frauds
	}))
	s.Submit(e2e.Parse(t, []byte(tunedFraud), nil))
	s.Submit(e2e.Parse(t, []byte("{model: open, stream: {topic: payments}, label: {column: fraud}, train: {until_end: true}}"), nil))
	jobs := []string{"fraud", "plain", "chargeback", "open", "tuned"}
	for _, job := range jobs {
		st := s.Finish(job)
		if st.Champion == 0 {
			t.Fatalf("job %s: nothing serves", job)
		}
		s.Until("the champion serves", func() bool { return s.Serving().Live(job) == st.Champion })
	}
	sameRows(t, s, e2e.Parse(t, yaml, nil).Spec)
	scores, positive := map[string][]float64{}, []bool(nil)
	for at := trained; at < rows; at += each {
		var ask struct {
			Instances []map[string]any `json:"instances"`
		}
		for _, l := range lines[at : at+each] {
			var amount float64
			f := strings.Split(l, ",") // the fields are ts, card, shop, country, amount and fraud
			if _, err := fmt.Sscan(f[4], &amount); err != nil {
				t.Fatal(err)
			}
			ask.Instances = append(ask.Instances, map[string]any{"ts": f[0], "card": f[1], "shop": f[2], "country": f[3], "amount": amount})
			positive = append(positive, f[5] == "1")
		}
		for _, job := range jobs {
			scores[job] = append(scores[job], e2e.Predictions(t, s.Info().HTTP, job, ask)...)
		}
		add(at, at+each)
	}
	with, without, mean, base := workload.AUC(scores["fraud"], positive), workload.AUC(scores["plain"], positive), 0.0, 0.0
	later := workload.AUC(scores["chargeback"], positive)
	var loss, tunedLoss float64
	for i, p := range scores["tuned"] {
		mean += p / float64(len(positive))
		y := int64(0)
		if positive[i] {
			base, y = base+1/float64(len(positive)), 1
		}
		loss, tunedLoss = loss+logLoss(scores["fraud"][i], y), tunedLoss+logLoss(p, y)
	}
	open := workload.AUC(scores["open"], positive)
	t.Logf("AUC %.4f with memory, %.4f without, %.4f from chargebacks, %.4f of what was chosen; mean prediction %.5f, %.5f are fraud", with, without, later, open, mean, base)
	if open < with-0.02 {
		t.Errorf("AUC %.4f of what was chosen, %.4f of the job by hand", open, with)
	}
	t.Logf("loss %.1f, and %.1f of the tuned logistic model", loss, tunedLoss)
	if loss > 1.15*tunedLoss {
		t.Error("the default architecture is far behind")
	}
	if with < without+0.1 {
		t.Errorf("AUC %.4f with memory, %.4f without", with, without)
	}
	if math.Abs(mean/base-1) > 0.1 {
		t.Errorf("the mean prediction is %.5f, and %.5f are fraud", mean, base)
	}
	if math.Abs(with-later) > 0.01 {
		t.Errorf("AUC %.4f with the label in the row, %.4f from chargebacks", with, later)
	}
}

// sameRows compares the training rows of the main job and the chargeback job in order, including their windowed
// aggregates. Only the labels may differ, for chargebacks that arrived too late.
func sameRows(t *testing.T, s *e2e.System, sp *tidemill.Spec) {
	t.Helper()
	read := func(topic, label string) (all, labels []string) {
		var plan *windowed.Plan
		var pages *windowed.Pages
		s.Read(topic, func(rows arrow.RecordBatch) {
			var err error
			if plan == nil {
				if plan, err = windowed.Compile(sp, rows.Schema(), nil); err != nil {
					t.Fatal(err)
				}
				pages = plan.Pages()
			}
			made, err := plan.Batch(pages, rows)
			if err != nil {
				t.Fatal(err)
			}
			defer made.Release()
			for i := range int(made.NumRows()) {
				row := ""
				for c, f := range made.Schema().Fields() {
					switch value := made.Column(c).ValueStr(i); f.Name {
					case label:
						labels = append(labels, map[string]string{"0": "false", "1": "true"}[value]+strings.Trim(value, "01"))
					default:
						row += f.Name + "=" + value + " "
					}
				}
				all = append(all, row)
			}
		})
		return all, labels
	}
	_, fraud := read("payments", "fraud")
	want, _ := read("payments", "")
	got, backs := read("chargeback.rows", "label")
	if !slices.Equal(got, want) {
		t.Fatalf("%d rows and %d, or others", len(got), len(want))
	}
	late, stolen := 0, 0
	for i := range fraud {
		if fraud[i] == "true" {
			stolen++
		}
		if fraud[i] != backs[i] {
			late++
			if backs[i] == "true" {
				t.Errorf("a chargeback without fraud: %s", got[i])
			}
		}
	}
	t.Logf("%d payments, %d of them fraud, %d claimed back too late", len(got), stolen, late)
	if late == 0 || late > stolen/10 {
		t.Error("a few have to be late")
	}
}
