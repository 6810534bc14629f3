package control

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/stream/order"
	"github.com/tidemill/tidemill/internal/stream/source"
)

const roundsPartitions = 4

// jobWith returns a job on a topic of roundsPartitions partitions. rest has its further keys.
func jobWith(t *testing.T, rest string) *placedJob {
	t.Helper()
	if !strings.Contains(rest, "architecture") {
		rest += "\narchitecture: {kind: deepfm}"
	}
	doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nlabel: {column: y, type: binary}\nfeatures: [{column: x}]\n"+rest), "job.yaml")
	if err != nil {
		t.Fatal(err)
	}
	return asPlaced(&openedJob{doc: doc, info: source.Info{Partitions: roundsPartitions}})
}

// snapshotAfter returns a snapshot of a job that has trained on the given number of further rows.
func snapshotAfter(j *placedJob, rows int64) *snapshot.Manifest {
	cut := make(tidemill.Cut, roundsPartitions)
	copy(cut, j.doc.Spec.Stream.Offsets)
	for p := range cut {
		cut[p] += rows / roundsPartitions
	}
	return &snapshot.Manifest{Spec: *j.doc.Spec, StreamTopic: "t", Cut: cut}
}

// warmStartWith returns a job that starts from m, and the size of its first rounds.
func warmStartWith(t *testing.T, m *snapshot.Manifest, rest string, sameStream bool) (*placedJob, int64) {
	t.Helper()
	j := jobWith(t, rest)
	j.origin = m
	s := j.doc.Spec
	if sameStream {
		s.Stream.Offsets = m.Cut
	}
	j.continueGrowthOfRounds(sameStream)
	age := tidemill.Cut(s.Stream.Offsets).Rows() - order.JobFirstRank(&tidemill.Assignment{Spec: *s})
	return j, order.FullRoundRows(s, age, roundsPartitions)
}

func TestWarmStartAtMostDoublesRounds(t *testing.T) {
	const old = 1 << 26
	for name, c := range map[string]struct {
		before, after string
		rows          int64
		otherStream   bool
		first         int64
		noted         bool
	}{
		"no change":          {"train: {lanes: 8}", "train: {lanes: 8}", old, false, 4096, false},
		"twice the lanes":    {"train: {lanes: 8}", "train: {lanes: 16}", old, false, 8192, false},
		"more lanes":         {"train: {lanes: 8}", "train: {lanes: 32}", old, false, 8192, true},
		"fewer lanes":        {"train: {lanes: 32}", "train: {lanes: 2}", old, false, 1024, false},
		"a larger batch":     {"train: {lanes: 1}", "train: {lanes: 1, batch: 8192}", old, false, 1024, true},
		"a young job":        {"train: {lanes: 1}", "train: {lanes: 32}", 20_000, false, 32, false},
		"a printed job file": {"train: {lanes: 1}", "train: {lanes: 32, first_batch: 1}", old, false, 1024, true},
		"a chosen size":      {"train: {lanes: 1}", "train: {lanes: 32, first_batch: 4096}", old, false, 4096, false},
		"no order":           {"train: {order: off}", "train: {order: off, batch: 8192}", old, false, 4096, true},
		"another stream":     {"train: {lanes: 1}", "train: {lanes: 1, batch: 8192}", old, true, 1024, true},
		"the default batch":  {"train: {lanes: 1}", "train: {lanes: 1}", 1000, true, 512, false},
	} {
		t.Run(name, func(t *testing.T) {
			j, first := warmStartWith(t, snapshotAfter(jobWith(t, c.before), c.rows), c.after, !c.otherStream)
			if first != c.first || len(j.notes) > 0 != c.noted {
				t.Errorf("the first rounds have %d rows, want %d; notes %q", first, c.first, j.notes)
			}
			if last := order.FullRoundRows(j.doc.Spec, old, roundsPartitions); last != j.largestRoundRows() {
				t.Errorf("rounds grow to %d rows, want %d", last, j.largestRoundRows())
			}
		})
	}
}

// A job whose rounds are still growing after a warm start passes their size on to the next job.
func TestSecondWarmStartKeepsTheSizeOfRounds(t *testing.T) {
	second, want := warmStartWith(t, snapshotAfter(jobWith(t, "train: {lanes: 8}"), 1<<26), "train: {lanes: 32}", true)
	if _, got := warmStartWith(t, snapshotAfter(second, 1000), "train: {lanes: 32}", true); got != want {
		t.Errorf("the first rounds have %d rows, want %d", got, want)
	}
}

func TestDefaultBatchOfManyLanes(t *testing.T) {
	for rest, want := range map[string]int{
		"train: {lanes: 8}":                                         512,
		"train: {lanes: 12}":                                        2048,
		"train: {lanes: 32}":                                        2048,
		"train: {lanes: 64}":                                        1024,
		"train: {lanes: 256}":                                       512,
		"train: {lanes: 32, batch: 512}":                            512,
		"train: {lanes: 32, round: 4096}":                           512,
		"train: {lanes: 32, staleness: 2}":                          512,
		"train: {lanes: 32}\narchitecture: {kind: logistic}":        512,
		"train: {lanes: 32}\noptimizer: {dense: {adam: {lr: 0.1}}}": 512,
	} {
		j := jobWith(t, rest)
		j.widenRoundsOfManyLanes()
		if got := j.doc.Spec.Train.Batch; got != want {
			t.Errorf("%s: the batch has %d rows, want %d", rest, got, want)
		}
	}
}

func TestNotesOnLargeRounds(t *testing.T) {
	for rest, want := range map[string]string{
		"train: {lanes: 8}":                             "",
		"train: {lanes: 8, first_batch: 512}":           "",
		"train: {lanes: 8, first_batch: 4096}":          "train.first_batch gives the first rounds 4096 rows",
		"train: {lanes: 32}":                            "rounds have up to 16384 rows",
		"train: {lanes: 32, round: 4096}":               "",
		"train: {order: off, batch: 2048}":              "train.batch limits their size",
		"train: {lanes: 1}\narchitecture: {kind: auto}": "",
		"train: {lanes: 8}\narchitecture: {kind: auto}": "up to 1024 rows; the usual limit is 128",
	} {
		j := jobWith(t, rest)
		if got := strings.Join(j.warnOfLargeRounds(), "\n"); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: notes %q, want %q", rest, got, want)
		}
	}
}
