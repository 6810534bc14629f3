package training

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
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
)

var levels = arrow.NewSchema([]arrow.Field{
	{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}, {Name: "load", Type: arrow.PrimitiveTypes.Float64}, {Name: "level", Type: arrow.PrimitiveTypes.Float64},
}, nil)

// levelRows returns every step-th hourly reading of series, starting at index first.
func levelRows(series []float64, first, step int) arrow.RecordBatch {
	b := array.NewRecordBuilder(memory.DefaultAllocator, levels)
	defer b.Release()
	for i := first; i < len(series); i += step {
		b.Field(0).(*array.TimestampBuilder).Append(arrow.Timestamp((480_000 * time.Hour).Milliseconds() + int64(i)*time.Hour.Milliseconds()))
		b.Field(1).(*array.Float64Builder).Append(float64(i * 37 % 11))
		b.Field(2).(*array.Float64Builder).Append(series[i])
	}
	return b.NewRecordBatch()
}

// A job on three partitions gets earlier labels as inputs only if it states its label delay. Serving replicas then read
// new labels from the job's topic. They do so even though the job has ended, and its other windowed aggregates are
// updated from a topic without labels.
func TestEarlierLabels(t *testing.T) {
	const n = 1500
	r, series := rand.New(rand.NewPCG(1, 0)), make([]float64, n)
	for i := 1; i < n; i++ {
		series[i] = .98*series[i-1] + r.NormFloat64()
	}
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	fill(s, "levels", []arrow.RecordBatch{levelRows(series, 0, 3), levelRows(series, 1, 3), levelRows(series, 2, 3)})
	all := levelRows(series, 0, 1)
	fill(s, "events", []arrow.RecordBatch{array.NewRecordBatch(arrow.NewSchema(levels.Fields()[:2], nil), all.Columns()[:2], n)})
	for name, keys := range map[string]string{
		"silent": "stream: {topic: levels}\nlabel: {column: level}",
		"rows":   "stream: {topic: levels}\nlabel: {column: level, delay: 0}",
		"joined": "stream: {topic: levels, follow: events}\nlabel: {column: level, delay: 1h}\nseries: off\ncolumns: [{name: load_1d, mean: load, within: 1d}]",
	} {
		s.Submit(e2e.Parse(t, fmt.Appendf(nil, "model: %s\n%s\ntime: {column: ts}\ntrain: {until_end: true}\ngate: {mode: \"off\"}\n", name, keys), e2e.OnlyFirstAndLastVersions))
		choice := s.Finish(name).Choice
		reads := slices.ContainsFunc(choice.Columns, func(u tidemill.ColumnUse) bool { return u.As == tidemill.AsEarlier })
		advises := strings.Contains(strings.Join(choice.Notes, " "), "state in label.delay")
		if silent := name == "silent"; reads == silent || advises != silent {
			t.Fatalf("%s: %+v", name, choice)
		}
	}

	// A warm start that keeps the earlier labels as inputs must also keep the label delay.
	s.Savepoint("joined", "end")
	_, err := s.SubmitWarmStart(e2e.Parse(t, []byte("model: next\nstream: {topic: levels}\nlabel: {column: level}\n"), nil), "joined/end", false)
	if err == nil || !strings.Contains(err.Error(), "add label.delay") {
		t.Errorf("a warm start without a delay: %v", err)
	}

	// The mean of the series jumps to the other side of 0, and stays there.
	moved := -math.Copysign(5, series[n-1])
	series = slices.Concat(series, slices.Repeat([]float64{moved}, 12))
	topic, err := s.Stream().Open(s.Ctx, "levels")
	if err != nil {
		t.Fatal(err)
	}
	defer topic.Close()
	if _, err := topic.Append(s.Ctx, 1, levelRows(series[:len(series)-1], n, 1), ""); err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(s.Info().GRPC, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	for _, name := range []string{"rows", "joined"} {
		s.Until(name+" answers with the new level", func() bool {
			answer, err := oipclient.New(conn).Predict(s.Ctx, name, "", []string{"ts", "load"}, levelRows(series, len(series)-1, 1))
			return err == nil && math.Abs(float64(answer.Predictions[0])-moved) < 2.5
		})
		s.CheckRebuild(name)
	}
}
