package bench

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	outcome "github.com/tidemill/tidemill/internal/model/progress"
)

// Every row is trained once, and a second run over the existing stream ends with identical bits. The figures for the
// last tenth refer to those rows.
func TestTrain(t *testing.T) {
	const rows = 3*appendRows + 77
	job, err := ClicksJob(ClicksJobConfig{Batch: 100})
	if err != nil {
		t.Fatal(err)
	}
	made := int64(0)
	cfg := TrainConfig{Dir: t.TempDir(), Rows: rows, Seed: 3, Partitions: 2, Slots: 2, Job: job, Producing: func(n int64) { made = n }}
	var digest string
	for run := range 2 {
		r, err := Train(t.Context(), cfg)
		if err != nil {
			t.Fatal(err)
		}
		if r.Rows != rows || r.RowsPerSecond <= 0 || r.Batch != 100 || r.Loss <= 0 || r.Snapshots < 1 {
			t.Errorf("%+v", r)
		}
		if !(r.AUC > 0.4 && r.AUC < r.BestAUC && r.BestAUC < 0.95) {
			t.Errorf("AUC %v, best %v", r.AUC, r.BestAUC)
		}
		if run == 1 && (r.Digest != digest || made != 0) {
			t.Errorf("the second run ended with digest %s, the first with %s; %d rows were made again", r.Digest, digest, made)
		}
		digest, made = r.Digest, 0
	}
	cfg.Rows = 0
	if _, err := Train(t.Context(), cfg); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("no rows: %v", err)
	}
	if _, err := ClicksJob(ClicksJobConfig{Optimizer: "adm"}); !errors.Is(err, tidemill.ErrInvalid) {
		t.Errorf("an unknown optimizer: %v", err)
	}
}

// The job trains the same model on any number of partitions, and its AUC is that of the same rows.
func TestTrainOnManyPartitions(t *testing.T) {
	testrun.SkipUnlessSlow(t, "it trains on 100 partitions")
	job, err := ClicksJob(ClicksJobConfig{Batch: 50, Round: 400})
	if err != nil {
		t.Fatal(err)
	}
	var got []*TrainResult
	for _, partitions := range []int{8, 100} {
		r, err := Train(t.Context(), TrainConfig{Dir: t.TempDir(), Rows: 4321, Seed: 3, Partitions: partitions, Slots: 2, Job: job})
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, r)
	}
	if few, many := got[0], got[1]; few.Digest != many.Digest || few.Loss != many.Loss || few.AUC != many.AUC || few.AUC == 0 {
		t.Errorf("8 partitions: %+v\n100 partitions: %+v", few, many)
	}
}

// The tail holds exactly the last tenth of the predictions, wherever a push ends.
func TestTail(t *testing.T) {
	const rows, push = 1000, 7
	tl := newLastTenthPredictions(rows)
	for first := 0; first < rows; first += push {
		var outs []outcome.Outcome
		for row := first; row < min(rows, first+push); row++ {
			outs = append(outs, outcome.Outcome{Score: float32(row)})
		}
		tl.add(int64(len(outs)), outcome.AppendEncodedOutcomes(nil, outs))
	}
	if len(tl.scores) != rows/10 || tl.scores[0] != rows-rows/10 {
		t.Errorf("the tail holds the rows %v", tl.scores)
	}
}

func TestTrainRefusesAProfileOfTensorFlow(t *testing.T) {
	job, err := ClicksJob(ClicksJobConfig{Engine: "tensorflow"})
	if err != nil {
		t.Fatal(err)
	}
	_, err = Train(t.Context(), TrainConfig{Dir: t.TempDir(), Rows: 1, Job: job, Profile: io.Discard})
	if !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "perf record") {
		t.Errorf("error %v", err)
	}
}
