package control

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/stream/source/mem"
	"github.com/tidemill/tidemill/jobs"
)

// inferForPayments completes a job without features on some days of payments. If risky is set, a terminal is compromised for two
// weeks, and stolen cards pay five times their usual amount. Otherwise fraud is random.
func inferForPayments(t *testing.T, days int, risky bool, keys string) *tidemill.Spec {
	t.Helper()
	const aDay, terminals, cards = 700, 200, 150
	schema := arrow.NewSchema([]arrow.Field{
		{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "card", Type: arrow.BinaryTypes.String}, {Name: "terminal", Type: arrow.BinaryTypes.String},
		{Name: "amount", Type: arrow.PrimitiveTypes.Float64}, {Name: "fraud", Type: arrow.PrimitiveTypes.Int64},
	}, nil)
	random, b := rand.New(rand.NewPCG(1, 2)), array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for i := range days * aDay {
		card, terminal, fraud := random.IntN(cards), random.IntN(terminals), int64(0)
		amount := math.Exp(float64(card)/30 + random.NormFloat64()/5)
		stolen, since := random.IntN(30) == 0, i/aDay-terminal+14
		if risky && stolen {
			amount *= 5
		}
		if stolen || (risky && since >= 0 && since < 14) {
			fraud = 1
		}
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp(time.Date(2025, 1, 1, 0, 0, 86400*i/aDay, 0, time.UTC).UnixMilli()))
		b.Field(1).(*array.StringBuilder).Append(fmt.Sprint("c", card))
		b.Field(2).(*array.StringBuilder).Append(fmt.Sprint("t", terminal))
		b.Field(3).(*array.Float64Builder).Append(amount)
		b.Field(4).(*array.Int64Builder).Append(fraud)
	}
	return inferForRows(t, b.NewRecordBatch(), "payments", "label: {column: fraud, delay: 4d}\n"+keys)
}

// inferForRows completes a job with the given keys on a topic of the rows, which it releases.
func inferForRows(t *testing.T, rec arrow.RecordBatch, name, keys string) *tidemill.Spec {
	t.Helper()
	defer rec.Release()
	stream, store := mem.New(mem.Config{}), memblob.OpenBucket(nil)
	defer stream.Close()
	defer store.Close()
	topic, err := stream.Create(t.Context(), name, 1, rec.Schema())
	if err == nil {
		_, err = topic.Append(t.Context(), 0, rec, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	offline, err := NewOffline(topic, store)
	if err != nil {
		t.Fatal(err)
	}
	s, _, err := offline.Complete(t.Context(), &jobs.Submission{File: "job.yaml", YAML: []byte("model: m\nstream: {topic: " + name + "}\n" + keys)})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func hasFeature(s *tidemill.Spec, column string) bool {
	return slices.ContainsFunc(s.Features, func(f tidemill.FeatureSpec) bool { return f.Column == column })
}

func TestKeyFeaturesAreChosen(t *testing.T) {
	testrun.SkipUnlessSlow(t, "each job trains about twenty models")
	s := inferForPayments(t, 24, true, "")
	notes := strings.Join(s.Choice.Notes, "\n")
	if !hasFeature(s, "fraud_by_terminal_last") || !strings.Contains(notes, "amount / AVG(amount) OVER") || !hasFeature(s, "amount_ratio_by_card") {
		t.Errorf("the features are %v, and the notes %s", s.Features, notes)
	}
	printed, err := spec.Parse(spec.Write(s), "job.yaml")
	if err == nil {
		_, err = sql.Write(printed.Spec)
	}
	if err != nil {
		t.Error(err)
	}
	if s := inferForPayments(t, 24, false, ""); len(s.Columns) > 0 || !hasFeature(s, "terminal") {
		t.Errorf("without a signal the columns are %v, and the features %v", s.Columns, s.Features)
	}
}

// The note on a young topic names a time from which the trial runs.
func TestYoungTopicSaysWhenToAskAgain(t *testing.T) {
	const advice = "once the topic has rows up to 2025-01-11T"
	for days, young := range map[int]bool{8: true, 11: false} {
		if notes := strings.Join(inferForPayments(t, days, true, "").Choice.Notes, "\n"); strings.Contains(notes, advice) != young {
			t.Errorf("after %d days the notes are %s", days, notes)
		}
	}
}
