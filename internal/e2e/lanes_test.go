package e2e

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
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/produce"
	"github.com/tidemill/tidemill/internal/rebuild"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/source/file"
	"github.com/tidemill/tidemill/internal/spec"
	"github.com/tidemill/tidemill/internal/testrun"
	"github.com/tidemill/tidemill/jobs"
)

// shopData returns n payments, one a second up to now, in shops of very different sizes. Cards that pay in bursts are
// stolen, and the meaning of the amount changes halfway. If badEvery is not 0, one row in badEvery has no usable label.
func shopData(seed uint64, n, badEvery int) []byte {
	r, b := rand.New(rand.NewPCG(seed, 1)), bytes.NewBufferString("ts,card,shop,amount,fraud\n")
	shops, began, card, burst := rand.NewZipf(r, 1.2, 1, 200), time.Now().Unix()-int64(n), 0, 0
	for i := range n {
		if burst--; burst < 0 {
			if card = r.IntN(400); r.IntN(20) == 0 {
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
func (s *system) byShop(topic, id string, partitions int, text []byte) {
	s.t.Helper()
	if _, err := produce.Run(s.ctx, s.Stream(), produce.Config{
		Topic: topic, Partitions: partitions, KeyColumn: "shop", Stdin: bytes.NewReader(text), ID: id, Read: file.Options{Format: file.CSV},
	}); err != nil {
		s.t.Fatal(err)
	}
}

const (
	shopFeatures = "features: [{column: amount}, {column: shop}]\n"
	shopWindows  = "time: {column: ts}\ncolumns: [{name: n, count: '*', by: [card], within: 1h}, {name: before, lag: amount, by: [card], within: 1h}]\n" +
		"features: [{column: n}, {column: before}, {column: amount}]\narchitecture: {kind: logistic}\n"
)

func shopJob(t *testing.T, model, topic, rest string, change func(*tidemill.Spec)) *spec.Document {
	t.Helper()
	return parse(t, fmt.Appendf(nil, "model: %s\nstream: {topic: %s}\nlabel: {column: fraud, type: binary, positive: ['1'], negative: ['0']}\n%s", model, topic, rest), change)
}

// rebuilds checks that a model's newest version can be rebuilt both from the first row and from the nearest snapshot.
func (s *system) rebuilds(model string) {
	s.t.Helper()
	var version int64
	s.until("a version of the newest snapshot", func() bool {
		numbers, err := registry.ListVersions(s.ctx, s.Bucket(), model)
		if err != nil || len(numbers) == 0 {
			return false
		}
		version = numbers[len(numbers)-1]
		v, err := registry.ReadVersionRecord(s.ctx, s.Bucket(), model, version)
		return err == nil && v.Snapshot == s.manifest(model).Number
	})
	for _, since := range []int64{0, rebuild.Nearest} {
		if r := s.rebuild(model, version, since); r.Outcome != rebuild.Same {
			s.t.Errorf("rebuild of %s@%d since %d: %s: %s", model, version, since, r.Outcome, r.Why)
		}
	}
}

func TestManyPartitionsGiveTheDigestOfOne(t *testing.T) {
	const rows = 3000
	text := shopData(testrun.Seed(t), rows, 0)
	s := start(t, t.TempDir(), node.Config{})
	s.byShop("one", "0", 1, text)
	s.byShop("many", "0", 24, text)
	for name, rest := range map[string]string{
		"logistic": shopFeatures + "architecture: {kind: logistic}\n",
		"dropout":  shopFeatures + "time: {column: ts}\narchitecture: {kind: deepfm, dropout: 0.2}\n",
		"shared":   shopFeatures + "architecture: {kind: deepfm, dropout: 0.2}\ntrain: {lanes: 5, round: 32, first_batch: 32}\n",
		"windows":  shopWindows,
		"auto":     "train: {until_end: true}\n",
	} {
		s.submit(shopJob(t, name+"1", "one", rest, nil))
		s.submit(shopJob(t, name, "many", rest, nil))
		one, many := s.finish(name+"1"), s.finish(name)
		if many.Digest != one.Digest || many.Progress.Loss != one.Progress.Loss || many.Progress.NoChangeAccuracy != one.Progress.NoChangeAccuracy {
			t.Errorf("%s: digest %s and %+v; in one partition %s and %+v", name, many.Digest, many.Progress, one.Digest, one.Progress)
		}
		if len(many.Cut) != 24 || many.Cut.Rows() != rows || len(many.Partitions) != 24 {
			t.Errorf("%s: cut %v, workers %v", name, many.Cut, many.Partitions)
		}
	}
	if lanes := len(s.status("logistic").Lanes); lanes != 8 || len(s.status("auto").Lanes) != 1 || len(s.status("windows").Lanes) != 1 {
		t.Errorf("default lanes: %d, of auto %v, with windows %v", lanes, s.status("auto").Lanes, s.status("windows").Lanes)
	}
	s.rebuilds("shared")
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
	text := shopData(53, 3000, 0)
	table, counts := withCounts(text)
	s := start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	s.byShop("log", "0", 12, text)
	s.byShop("table", "0", 12, table)
	// The default gate evaluates a job's sequence of versions as a whole. Timing determines which versions exist, so
	// only the last one is compared. The second gate in this test judges each version on all later rows.
	for name, gate := range map[string]string{"line": "", "each": "gate: {prove: not_worse, min_examples: 5000}\ntrain: {snapshot: {every: 500 rows}}\n"} {
		losses := func(model, topic, job string) (jobs.Status, map[string]float64) {
			s.submit(shopJob(t, model, topic, job+gate, nil))
			st, out := s.finish(model), map[string]float64{}
			last := fmt.Sprintf("version %d, vs_predecessor ", len(s.versions(model)))
			for what, loss := range s.evidence(model) {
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
		s.submit(shopJob(t, model, topic, map[string]string{"log": countsByCard, "table": countedFeatures}[topic]+"gate: {mode: 'off'}\n", nil))
		champion := s.finish(model).Champion
		s.until(model+" serves", func() bool { return s.Serving().Live(model) == champion })
	}
	for _, card := range []string{"c1", "c2", "c3"} {
		ask := func(model string, row map[string]any) float64 {
			return predictions(t, s.Info().HTTP, model, map[string]any{"instances": []any{row}})[0]
		}
		if got, want := ask("served", map[string]any{"card": card, "amount": 5}), ask("served-table", map[string]any{"n": counts[card] + 1, "amount": 5}); got != want {
			t.Errorf("card %s is served %v, and with its count of %d %v", card, got, counts[card]+1, want)
		}
	}
}

func TestLanesAreOneBatchWithinRounding(t *testing.T) {
	s := start(t, t.TempDir(), node.Config{})
	s.byShop("t", "0", 16, shopData(testrun.Seed(t), 4000, 0))
	losses := map[string]float64{}
	for name, train := range map[string]string{"one": "lanes: 1, round: 64", "eight": "lanes: 8, batch: 8", "stale": "lanes: 8, batch: 8, staleness: 2", "free": "lanes: 8, batch: 8, staleness: -1"} {
		s.submit(shopJob(t, name, "t", shopFeatures+"architecture: {kind: logistic}\ntrain: {"+train+"}\n", func(s *tidemill.Spec) {
			s.Train.FirstBatch, s.Train.Round = 64, 64
		}))
		losses[name] = s.finish(name).Progress.Loss
		s.exact(name, 4000)
	}
	if math.Abs(losses["eight"]/losses["one"]-1) > 1e-4 {
		t.Errorf("losses %v", losses)
	}
}

func TestTopicGainsPartitionsUnderAWindow(t *testing.T) {
	const part = 600
	text := shopData(testrun.Seed(t), 3*part, 0)
	s := start(t, t.TempDir(), node.Config{})
	for i, partitions := range []int{1, 3, 7} {
		if i > 0 {
			topic, err := s.Stream().Open(s.ctx, "t")
			if err == nil {
				err = topic.Grow(s.ctx, partitions)
				topic.Close()
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		s.byShop("t", fmt.Sprint(i), partitions, lines(text, i*part, (i+1)*part))
		if i == 0 {
			s.submit(shopJob(t, "m", "t", countsByCard+"gate: {mode: 'off'}\n", func(s *tidemill.Spec) {
				s.Train.UntilEnd, s.Train.Snapshot = false, tidemill.Interval{Time: 300 * time.Millisecond, Keep: 1000}
			}))
		}
		s.exact("m", (i+1)*part)
	}
	s.rebuilds("m")
	// The windowed counts do not depend on the order of rows, so their stored state must equal that of a job on one
	// partition.
	s.byShop("one", "0", 1, text)
	s.submit(shopJob(t, "one", "one", countsByCard, nil))
	s.finish("one")
	if got, want := pagesOf(t, s, "m"), pagesOf(t, s, "one"); len(want) < 100 || !maps.Equal(got, want) {
		t.Errorf("%d pages, which differ from the %d of one partition", len(got), len(want))
	}
	// A new job that reads the enlarged topic as a backlog must learn the same model as the job on one partition.
	s.submit(shopJob(t, "grown", "t", countsByCard, nil))
	if grown, one := s.finish("grown"), s.status("one"); grown.Digest != one.Digest {
		t.Errorf("digest %s; in one partition %s", grown.Digest, one.Digest)
	}
}

func TestDeadLettersOfLanesNameRealOffsets(t *testing.T) {
	const rows, every = 1000, 125
	text := shopData(testrun.Seed(t), rows, every)
	s := start(t, t.TempDir(), node.Config{})
	s.produce("t", 6, text)
	s.submit(shopJob(t, "m", "t", shopFeatures+"architecture: {kind: logistic}\ntrain: {lanes: 4, round: 12, first_batch: 12}\n", nil))
	s.finish("m")
	var got, want []int64
	for _, l := range s.letters("m") {
		got = append(got, 6*l.Offset+int64(l.Partition))
	}
	for row := int64(every - 1); row < rows; row += every {
		want = append(want, row)
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("dead letters of the input's rows %v, want %v", got, want)
	}
}

func TestLaneKeysAreChecked(t *testing.T) {
	s := start(t, t.TempDir(), node.Config{})
	s.byShop("t", "0", 4, shopData(1, 200, 0))
	logistic := shopFeatures + "architecture: {kind: logistic}\n"
	for rest, want := range map[string]string{
		logistic + "train: {round: 100, batch: 10}": "4 lanes with a train.batch of 10 hold only 40 rows",
		logistic + "rules: 2\ntrain: {lanes: 2}":    "train.lanes needs rules: 3",
		logistic + "train: {order: off, lanes: 2}":  "no meaning with train.order: off",
		logistic + "train: {order: tmie}":           `unknown order "tmie"`,
		logistic + "train: {lanes: 0}":              "train.lanes cannot be 0",
		shopWindows + "train: {lanes: 2}":           "has one lane",
		shopWindows + "train: {order: off}":         "rows of one key in several partitions",
	} {
		doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nlabel: {column: fraud}\n"+rest), "job.yaml")
		if err == nil {
			_, err = s.jobs().SubmitSpec(s.ctx, doc)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", rest, err, want)
		}
	}
}
