package modeltest

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
)

// rareClicks returns rows of which about 3 % are positive, and each row's probability in the population that the weights describe. If
// weighted is true, the rows with device 0 have half their positives, with the weight 2.
func rareClicks(n int, weighted bool) (arrow.RecordBatch, []float64) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "ad", Type: arrow.BinaryTypes.String}, {Name: "device", Type: arrow.BinaryTypes.String},
		{Name: "w", Type: arrow.PrimitiveTypes.Float64}, {Name: "y", Type: arrow.PrimitiveTypes.Int64},
	}, nil))
	defer b.Release()
	r := rand.New(rand.NewPCG(1, 2))
	var truth []float64
	for len(truth) < n {
		ad, device, weight, label := r.IntN(10), r.IntN(2), 1.0, int64(0)
		p := 1 / (1 + math.Exp(4.8-0.2*float64(ad)-0.5*float64(device)))
		if r.Float64() < p {
			label = 1
		}
		if weighted && label == 1 && device == 0 {
			if r.IntN(2) == 0 {
				continue
			}
			weight = 2
		}
		b.Field(0).(*array.StringBuilder).Append(fmt.Sprint("a", ad))
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprint("d", device))
		b.Field(2).(*array.Float64Builder).Append(weight)
		b.Field(3).(*array.Int64Builder).Append(label)
		truth = append(truth, p)
	}
	return b.NewRecordBatch(), truth
}

func TestSampledNegativesKeepProbabilitiesCalibrated(t *testing.T) {
	const trained, ahead = 100_000, 2000
	for _, weighted := range []bool{false, true} {
		rows, truth := rareClicks(trained+ahead, weighted)
		for _, c := range []struct {
			kind      string
			zeroStart bool // the engine cannot shift the log-odds, so the worker weights the rows
		}{{kind: tidemill.Logistic}, {tidemill.Logistic, true}, {kind: tidemill.Auto}, {kind: tidemill.FM}, {kind: tidemill.DeepFM}, {kind: tidemill.DCN}} {
			t.Run(fmt.Sprintf("%s, zero start %v, weighted %v", c.kind, c.zeroStart, weighted), func(t *testing.T) {
				t.Parallel()
				job := "model: m\nstream: {topic: t}\nlabel: {column: y}\nfeatures: [{column: ad}, {column: device}]\n" +
					"train: {negatives: 1 in 20}\narchitecture: {kind: " + c.kind + "}\n"
				if weighted {
					job += "weight: w\n"
				}
				p := NewWithFormer(t, job, rows.Schema(), func(s *tidemill.Spec) { s.Former.ZeroStart = c.zeroStart })
				p.TrainOnePass(rows.NewSlice(0, trained))
				var predicted, expected, miss float64
				for i, q := range p.Predict(rows.NewSlice(trained, trained+ahead)) {
					want := truth[trained+i]
					predicted, expected, miss = predicted+float64(q), expected+want, miss+math.Abs(float64(q)-want)
				}
				t.Logf("calibration %.3f, relative error %.3f", predicted/expected, miss/expected)
				if math.Abs(predicted/expected-1) > 0.15 || miss/expected > 0.25 {
					t.Errorf("the predictions add up to %.1f and the probabilities to %.1f; they differ by %.1f", predicted, expected, miss)
				}
			})
		}
	}
}
