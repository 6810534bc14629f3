package upgrade_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/modeltest"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/store/upgrade"
)

// sales returns one row a day for each of ten shops. The towns have combining accents, and a fifth of the channels are empty.
func sales(t *testing.T, n int) arrow.RecordBatch {
	text, number := arrow.BinaryTypes.String, arrow.PrimitiveTypes.Float64
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms},
		{Name: "shop", Type: text},
		{Name: "town", Type: text},
		{Name: "channel", Type: text},
		{Name: "item", Type: text},
		{Name: "note", Type: text},
		{Name: "price", Type: number},
		{Name: "amount", Type: number},
		{Name: "large", Type: number},
		{Name: "size", Type: text},
	}, nil)
	r := rand.New(rand.NewPCG(1, 2))
	rows := make([]string, n)
	for i := range rows {
		day, shop, town, channel, word, price := i/10, i%10, r.IntN(4), r.IntN(5), r.IntN(6), r.NormFloat64()
		score := float64(shop-5)/4 + float64(town)/2 - float64(min(channel, 1)) + float64(word%2)/2 - price + math.Sin(float64(day)/58) + r.NormFloat64()
		rows[i] = fmt.Sprintf(`{"ts": %q, "shop": "s%d", "town": "e\u0301%d", "channel": %q, "item": "i%d", "note": "w%d and w%d", "price": %v, "amount": %v, "large": %v, "size": "%c"}`,
			time.Date(2020, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.RFC3339), shop, town, strings.Repeat("c", channel), 3*shop+r.IntN(8), word, r.IntN(20),
			price, 100+10*score, min(1, max(0, math.Ceil(score))), 'a'+int(min(2, max(0, score+1))))
	}
	batch, _, err := array.RecordFromJSON(memory.DefaultAllocator, schema, strings.NewReader("["+strings.Join(rows, ",")+"]"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(batch.Release)
	return batch
}

// A job of any edition goes on with all its state. Its first predictions and its further loss are about those that it would have had.
func TestTrainingGoesOn(t *testing.T) {
	const (
		trained, first, further = 3000, 100, 2000

		plain      = "features: [{column: shop}, {column: price}, {column: note, multi_hot: {separator: ' '}}, {column: ts, name: week, part: week}]\n"
		accents    = "features: [{column: shop}, {column: town}, {column: price}]\n"
		empty      = "features: [{column: shop}, {column: channel}, {column: price}]\n"
		vocabulary = "features: [{column: town, vocabulary: {learn_rows: 100}}, {column: price, bucketize: {quantiles: 8}}]\n"
		large      = "label: {column: large}\n"
		amount     = "label: {column: amount, type: regression}\n"
		size       = "label: {column: size, type: multiclass, classes: [a, b, c]}\n"
		auto       = "architecture: {kind: auto}\n"
	)
	rows := sales(t, trained+first+further)
	for name, c := range map[string]struct {
		since int // the first edition that has such jobs
		keys  string
	}{
		"logistic":         {0, large + plain + "architecture: {kind: logistic}"},
		"linear":           {0, amount + plain + "architecture: {kind: linear}"},
		"softmax":          {0, size + plain + "architecture: {kind: softmax}"},
		"deepfm":           {0, large + plain + "architecture: {kind: deepfm, hidden: [150, 130]}"},
		"accents":          {0, large + accents + "architecture: {kind: logistic}"},
		"vocabularies":     {0, large + vocabulary + "architecture: {kind: logistic}"},
		"auto accents":     {0, large + accents + auto},
		"empty texts":      {0, amount + empty + "architecture: {kind: linear}"},
		"auto empty texts": {0, amount + empty + auto},
		"auto binary":      {0, large + plain + auto},
		"auto regression":  {0, amount + plain + auto},
		"auto classes":     {0, size + plain + auto},
		"auto delayed":     {3, "label: {column: large, delay: 2d}\n" + plain + auto},
		"forecast":         {4, "label: {column: amount, type: regression, delay: 7d}\nseries: {by: [shop], step: 1d}\nfeatures: [{column: shop}, {column: price}]\n" + auto},
		"anomalies":        {4, "anomalies: {by: [shop]}\nfeatures: [{column: channel}, {column: price, steps: [0, 1, 1]}]\n" + auto},
		"recommender":      {5, "recommend: {column: item, by: [town], type: text}\ncolumns: [{name: history, recent: item, by: [town], n: 20, within: 365d}]"},
	} {
		for edition := c.since; edition < 7; edition++ {
			t.Run(fmt.Sprint(name, "/", edition), func(t *testing.T) {
				if edition > c.since {
					testrun.SkipUnlessSlow(t, "the default run has only the oldest edition of each job")
				}
				t.Parallel()
				old := modeltest.NewWithFormer(t, "model: m\nstream: {topic: t}\ntime: {column: ts}\n"+c.keys, rows.Schema(), func(s *tidemill.Spec) {
					if err := upgrade.Snapshot(fmt.Appendf(nil, `{"spec": {"rules": %d}}`, edition), 1, s, new(string)); err != nil {
						t.Fatal(err)
					}
				})
				old.TrainOnePass(rows.NewSlice(0, trained))
				converted := old.WarmStart(upgrade.ForTraining(old.Model.Spec))
				firstLimit := 1.05
				if strings.Contains(c.keys, accents) || strings.Contains(c.keys, empty) {
					firstLimit = 1.3 // these values get other ids, which are learned again
				}
				for _, part := range []struct {
					from, to int64
					limit    float64
				}{{trained, trained + first, firstLimit}, {trained + first, rows.NumRows(), 1.03}} {
					next := rows.NewSlice(part.from, part.to)
					with, without := converted.TrainOnePass(next), old.TrainOnePass(next)
					t.Logf("the conversion multiplies the loss of rows %d to %d by %.3f", part.from, part.to, with/without)
					if !(with <= part.limit*without) {
						t.Errorf("the limit is %v", part.limit)
					}
				}
			})
		}
	}
}

// These meanings stay only for the jobs that depend on them.
func TestForTrainingKeepsWhatInputsNeed(t *testing.T) {
	was := tidemill.Former{ZeroStart: true, RawAccents: true, ListsAsSets: true, LooseModelFiles: true, NoLocalTimes: true, VisibleLabelSources: true}
	graph, berlin := tidemill.Architecture{Kind: tidemill.Graph}, tidemill.TimeSpec{Zone: "Europe/Berlin"}
	for _, c := range []struct {
		spec tidemill.Spec
		want tidemill.Former
	}{
		{tidemill.Spec{Time: berlin}, tidemill.Former{}},
		{tidemill.Spec{Time: berlin, Stream: tidemill.StreamSpec{Kafka: &tidemill.KafkaSpec{}}}, tidemill.Former{NoLocalTimes: true}},
		{tidemill.Spec{Features: []tidemill.FeatureSpec{{MultiHot: &tidemill.MultiHot{}}}}, tidemill.Former{ListsAsSets: true}},
		{tidemill.Spec{Files: map[string]string{"model.txt": "sum"}}, tidemill.Former{LooseModelFiles: true}},
	} {
		c.spec.Architecture, c.spec.Former = graph, was
		if got := upgrade.ForTraining(&c.spec); got != c.want {
			t.Errorf("%+v stays, want %+v", got, c.want)
		}
	}
}

// A job of the last release trains on as it is. A warm start keeps a former meaning of dates only if its state may depend on it.
func TestForTrainingKeepsDatesThatStateDependsOn(t *testing.T) {
	was := tidemill.Former{UTCDates: true, DaysAsSeconds: true}
	for time, want := range map[tidemill.TimeSpec]tidemill.Former{
		{}:                                    {},
		{Column: "ts"}:                        {DaysAsSeconds: true},
		{Column: "ts", Zone: "Europe/Berlin"}: was,
	} {
		if got := upgrade.ForTraining(&tidemill.Spec{Time: time, Former: was}); got != want {
			t.Errorf("%+v: %+v stays, want %+v", time, got, want)
		}
	}
}
