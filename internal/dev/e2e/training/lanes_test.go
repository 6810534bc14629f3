package training

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
)

// shopData returns n payments, one a second up to now, in shops of very different sizes. Cards that pay in bursts are
// stolen, and the meaning of the amount changes halfway. If badEvery is not 0, one row in badEvery has no usable label.
func shopData(seed uint64, n, badEvery int) []byte {
	r, b := rand.New(rand.NewPCG(seed, 1)), bytes.NewBufferString("ts,card,shop,amount,fraud\n")
	shops, began, card, burst := rand.NewZipf(r, 1.2, 1, 200), time.Now().Unix()-int64(n), 0, 0
	for i := range n {
		if burst--; burst < 0 {
			card = r.IntN(400)
			if r.IntN(20) == 0 {
				burst = 5
			}
		}
		amount := r.IntN(100)
		label := fmt.Sprint(map[bool]int{true: 1}[burst >= 0 || (amount > 90) == (i < n/2) && r.IntN(4) == 0])
		if badEvery > 0 && i%badEvery == badEvery-1 {
			label = "7"
		}
		fmt.Fprintf(b, "%d,c%d,s%d,%d,%s\n", began+int64(i), card, shops.Uint64(), amount, label)
	}
	return b.Bytes()
}

// byShop appends rows to a topic that is keyed by shop.
func byShop(s *e2e.System, topic, id string, partitions int, text []byte) {
	s.T.Helper()
	if _, err := produce.Run(s.Ctx, s.Stream(), produce.Config{
		Topic: topic, Partitions: partitions, KeyColumn: "shop", Stdin: bytes.NewReader(text), ID: id, Read: file.Options{Format: file.CSV},
	}); err != nil {
		s.T.Fatal(err)
	}
}

const (
	shopFeatures = "features: [{column: amount}, {column: shop}]\n"
	shopWindows  = "time: {column: ts}\ncolumns: [{name: n, count: '*', by: [card], within: 1h}, {name: before, lag: amount, by: [card], within: 1h}]\n" +
		"features: [{column: n}, {column: before}, {column: amount}]\narchitecture: {kind: logistic}\n"
)

func shopJob(t *testing.T, model, topic, rest string, change func(*tidemill.Spec)) *spec.Document {
	t.Helper()
	return e2e.Parse(t, fmt.Appendf(nil, "model: %s\nstream: {topic: %s}\nlabel: {column: fraud, type: binary, positive: ['1'], negative: ['0']}\n%s", model, topic, rest), change)
}

func TestManyPartitionsGiveTheDigestOfOne(t *testing.T) {
	rows, partitions := testrun.SlowSize(t, 700, 3000), testrun.SlowSize(t, 9, 24)
	text := shopData(testrun.Seed(t), rows, 0)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "one", "0", 1, text)
	byShop(s, "many", "0", partitions, text)
	for name, rest := range map[string]string{
		"logistic": shopFeatures + "architecture: {kind: logistic}\n",
		"dropout":  shopFeatures + "time: {column: ts}\narchitecture: {kind: deepfm, dropout: 0.2}\n",
		"shared":   shopFeatures + "architecture: {kind: deepfm, dropout: 0.2}\ntrain: {lanes: 5, round: 32, first_batch: 32}\n",
		"windows":  shopWindows,
		"auto":     "train: {until_end: true}\n",
	} {
		s.Submit(shopJob(t, name+"1", "one", rest, e2e.OnlyFirstAndLastVersions))
		doc := shopJob(t, name, "many", rest, nil)
		if name != "shared" { // that job is rebuilt below
			e2e.OnlyFirstAndLastVersions(doc.Spec)
		}
		s.Submit(doc)
		one, many := s.Finish(name+"1"), s.Finish(name)
		if many.Digest != one.Digest || many.Progress.Loss != one.Progress.Loss || many.Progress.NoChangeAccuracy != one.Progress.NoChangeAccuracy {
			t.Errorf("%s: digest %s and %+v; in one partition %s and %+v", name, many.Digest, many.Progress, one.Digest, one.Progress)
		}
		if len(many.Cut) != partitions || many.Cut.Rows() != int64(rows) || len(many.Partitions) != partitions {
			t.Errorf("%s: cut %v, workers %v", name, many.Cut, many.Partitions)
		}
	}
	if lanes := len(s.Status("logistic").Lanes); lanes != 8 || len(s.Status("auto").Lanes) != 1 || len(s.Status("windows").Lanes) != 8 {
		t.Errorf("default lanes: %d, of auto %v, with windows %v", lanes, s.Status("auto").Lanes, s.Status("windows").Lanes)
	}
	s.CheckRebuild("shared")
}

// withCounts adds a column named n to CSV payments, which counts the card's rows up to and including the current row.
// It also returns each card's total.
func withCounts(text []byte) ([]byte, map[string]int) {
	header, body, _ := strings.Cut(string(text), "\n")
	out, counts := []byte(header+",n\n"), map[string]int{}
	for line := range strings.Lines(body) {
		card := strings.Split(line, ",")[1]
		counts[card]++
		out = fmt.Appendf(out, "%s,%d\n", strings.TrimSpace(line), counts[card])
	}
	return out, counts
}

const countedFeatures = "time: {column: ts}\nfeatures: [{column: n, log1p: true}, {column: amount}]\narchitecture: {kind: logistic}\n"

// countsByCard is a job that computes the same per-card count that withCounts precomputes.
const countsByCard = countedFeatures + "columns: [{name: n, count: '*', by: [card], within: 24h}]\n"

// A job that counts by card on a topic keyed by shop trains, is judged and serves exactly like a job whose rows already
// contain the counts.
func TestWindowsOverAnotherKey(t *testing.T) {
	text := shopData(53, testrun.SlowSize(t, 1000, 3000), 0)
	partitions := testrun.SlowSize(t, 3, 12)
	table, counts := withCounts(text)
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	byShop(s, "log", "0", partitions, text)
	byShop(s, "table", "0", partitions, table)
	// The default gate evaluates a job's sequence of versions as a whole. Timing determines which versions exist, so
	// only the last one is compared. The second gate in this test judges each version on all later rows.
	gates := map[string]string{"line": "", "each": "gate: {prove: not_worse, min_examples: 5000}\ntrain: {snapshot: {every: 500 rows}}\n"}
	for _, name := range testrun.SlowSize(t, []string{"each"}, []string{"line", "each"}) {
		losses := func(model, topic, job string) (jobs.Status, map[string]float64) {
			s.Submit(shopJob(t, model, topic, job+gates[name], nil))
			st, out := s.Finish(model), map[string]float64{}
			last := fmt.Sprintf("version %d, vs_predecessor ", len(s.Versions(model)))
			for what, loss := range evidence(s, model) {
				if rows, ok := strings.CutPrefix(what, last); ok {
					out[rows] = loss
				} else if name == "each" {
					out[what] = loss
				}
			}
			return st, out
		}
		job, got := losses(name, "log", countsByCard)
		table, want := losses(name+"-table", "table", countedFeatures)
		if job.Progress != table.Progress {
			t.Errorf("%s: trained on windows: %+v; on the table: %+v", name, job.Progress, table.Progress)
		}
		if len(got) == 0 || !maps.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-6 }) {
			t.Errorf("%s: judged with windows: %v; on the table: %v", name, got, want)
		}
	}
	for model, topic := range map[string]string{"served": "log", "served-table": "table"} {
		s.Submit(shopJob(t, model, topic, map[string]string{"log": countsByCard, "table": countedFeatures}[topic]+"gate: {mode: 'off'}\n", e2e.OnlyFirstAndLastVersions))
		champion := s.Finish(model).Champion
		s.Until(model+" serves", func() bool { return s.Serving().Live(model) == champion })
	}
	for _, card := range []string{"c1", "c2", "c3"} {
		ask := func(model string, row map[string]any) float64 {
			return e2e.Predictions(t, s.Info().HTTP, model, map[string]any{"instances": []any{row}})[0]
		}
		if got, want := ask("served", map[string]any{"card": card, "amount": 5}), ask("served-table", map[string]any{"n": counts[card] + 1, "amount": 5}); got != want {
			t.Errorf("card %s is served %v, and with its count of %d %v", card, got, counts[card]+1, want)
		}
	}
}

// Eight lanes that compute windows learn exactly what they learn from a table that has the counts already, also with bad
// rows. They leave the pages of one lane, also if the job starts in the middle of the topic.
func TestLanesShareWindows(t *testing.T) {
	text := shopData(testrun.Seed(t), 1500, 37)
	table, _ := withCounts(text)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "log", "0", 4, text)
	byShop(s, "table", "0", 4, table)
	s.Submit(shopJob(t, "one", "log", countsByCard+"train: {lanes: 1, max_bad_rows: 100}\n", e2e.OnlyFirstAndLastVersions))
	s.Finish("one")
	const train = "train: {lanes: 8, round: 64, first_batch: 64, max_bad_rows: 100}\n"
	for name, offsets := range map[string][]int64{"whole": nil, "middle": {60, 20, 20, 20}} {
		from := func(spec *tidemill.Spec) {
			e2e.OnlyFirstAndLastVersions(spec)
			if offsets != nil {
				spec.Stream.From, spec.Stream.Offsets = "", offsets
			}
		}
		s.Submit(shopJob(t, name, "log", countsByCard+train, from))
		st := s.Finish(name)
		if got, want := pagesOf(t, s, name), pagesOf(t, s, "one"); len(want) < 100 || !maps.Equal(got, want) {
			t.Errorf("%s: %d pages, which differ from the %d of one lane", name, len(got), len(want))
		}
		if offsets != nil {
			continue
		}
		s.Submit(shopJob(t, name+"-table", "table", countedFeatures+train, from))
		if want := s.Finish(name + "-table"); st.Progress != want.Progress {
			t.Errorf("%s: trained on windows: %+v; on the table: %+v", name, st.Progress, want.Progress)
		}
	}
}

func TestLanesAreOneBatchWithinRounding(t *testing.T) {
	rows := testrun.SlowSize(t, 1000, 4000)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "t", "0", 16, shopData(testrun.Seed(t), rows, 0))
	losses := map[string]float64{}
	for name, train := range map[string]string{"one": "lanes: 1, round: 64", "eight": "lanes: 8, batch: 8", "stale": "lanes: 8, batch: 8, staleness: 2", "free": "lanes: 8, batch: 8, staleness: -1"} {
		s.Submit(shopJob(t, name, "t", shopFeatures+"architecture: {kind: logistic}\ntrain: {"+train+"}\n", func(s *tidemill.Spec) {
			e2e.OnlyFirstAndLastVersions(s)
			s.Train.FirstBatch, s.Train.Round = 64, 64
		}))
		losses[name] = s.Finish(name).Progress.Loss
		s.CheckExactlyOnce(name, rows)
	}
	if math.Abs(losses["eight"]/losses["one"]-1) > 1e-4 {
		t.Errorf("losses %v", losses)
	}
}

func TestTopicGainsPartitionsUnderAWindow(t *testing.T) {
	t.Parallel()
	const part = 600
	text := shopData(testrun.Seed(t), 3*part, 0)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	for i, partitions := range []int{1, 3, 7} {
		if i > 0 {
			topic, err := s.Stream().Open(s.Ctx, "t")
			if err == nil {
				err = topic.Grow(s.Ctx, partitions)
				topic.Close()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		byShop(s, "t", fmt.Sprint(i), partitions, e2e.Lines(text, i*part, (i+1)*part))
		if i == 0 {
			s.Submit(shopJob(t, "m", "t", countsByCard+"gate: {mode: 'off'}\n", func(s *tidemill.Spec) {
				s.Train.UntilEnd, s.Train.Snapshot = false, tidemill.Interval{Time: 300 * time.Millisecond, Keep: 1000}
			}))
		}
		s.CheckExactlyOnce("m", (i+1)*part)
	}
	s.CheckRebuild("m")
	// The windowed counts do not depend on the order of rows, so their stored state must equal that of a job on one
	// partition.
	byShop(s, "one", "0", 1, text)
	s.Submit(shopJob(t, "one", "one", countsByCard, e2e.OnlyFirstAndLastVersions))
	s.Finish("one")
	if got, want := pagesOf(t, s, "m"), pagesOf(t, s, "one"); len(want) < 100 || !maps.Equal(got, want) {
		t.Errorf("%d pages, which differ from the %d of one partition", len(got), len(want))
	}
	// A new job that reads the enlarged topic as a backlog must learn the same model as the job on one partition.
	s.Submit(shopJob(t, "grown", "t", countsByCard, e2e.OnlyFirstAndLastVersions))
	if grown, one := s.Finish("grown"), s.Status("one"); grown.Digest != one.Digest {
		t.Errorf("digest %s; in one partition %s", grown.Digest, one.Digest)
	}
}

func TestDeadLettersOfLanesNameRealOffsets(t *testing.T) {
	const rows, every = 1000, 125
	text := shopData(testrun.Seed(t), rows, every)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	s.Produce("t", 6, text)
	s.Submit(shopJob(t, "m", "t", shopFeatures+"architecture: {kind: logistic}\ntrain: {lanes: 4, round: 12, first_batch: 12}\n", e2e.OnlyFirstAndLastVersions))
	s.Finish("m")
	var got, want []int64
	for _, l := range s.AwaitDeadLetters("m") {
		got = append(got, 6*l.Offset+int64(l.Partition))
	}
	for row := int64(every - 1); row < rows; row += every {
		want = append(want, row)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("dead letters of the input's rows %v, want %v", got, want)
	}
}

func TestLaneKeysAreChecked(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{})
	byShop(s, "t", "0", 4, shopData(1, 200, 0))
	logistic := shopFeatures + "architecture: {kind: logistic}\n"
	for rest, want := range map[string]string{
		logistic + "train: {round: 100, batch: 10}":     "4 lanes with a train.batch of 10 hold only 40 rows",
		logistic + "train: {order: off, lanes: 2}":      "no meaning with train.order: off",
		logistic + "train: {order: tmie}":               `unknown order "tmie"`,
		logistic + "train: {lanes: 0}":                  "train.lanes cannot be 0",
		shopWindows + "train: {lanes: 2, staleness: 1}": "has one lane unless train.staleness is 0",
	} {
		doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nlabel: {column: fraud}\n"+rest), "job.yaml")
		if err == nil {
			_, err = s.Jobs().SubmitSpec(s.Ctx, doc)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rest, err, want)
		}
	}
}
