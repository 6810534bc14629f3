package training

import (
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

const rareItems = 20

// rareSales returns daily series as CSV, of which three quarters are 0. Every series has a sale on day 0.
func rareSales(from, to int, withZeros bool) []byte {
	text := []byte("day,item,sold\n")
	for day := from; day < to; day++ {
		r := rand.New(rand.NewPCG(uint64(day), 2))
		for item := range rareItems {
			sold := 1 + r.IntN(3)
			if r.IntN(2*rareItems) > item && day > 0 {
				sold = 0
			}
			if sold > 0 || withZeros {
				text = fmt.Appendf(text, "%s,i%d,%d\n", salesDay(day), item, sold)
			}
		}
	}
	return text
}

// A live job with series.missing forecasts like a job on the table with its rows of 0, also after a restart.
func TestMissingStepsAreZero(t *testing.T) {
	t.Parallel()
	const days = 150
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2, HTTP: "127.0.0.1:0"})
	s.Produce("sparse", 2, rareSales(0, days, false))
	s.Produce("dense", 1, rareSales(0, days, true))
	for _, text := range []string{
		"CREATE MODEL sparse WITH (label.delay = '7d', time.column = 'day', series.missing = 'zero', gate.mode = 'off') AS SELECT item, sold AS label FROM sparse",
		"CREATE MODEL dense WITH (label.delay = '7d', time.column = 'day', label.type = 'regression', gate.mode = 'off') AS SELECT item, sold AS label FROM dense",
	} {
		if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(text), File: "job.sql"}); err != nil {
			t.Fatal(err)
		}
	}
	s.Stop()
	s = e2e.Start(t, dir, node.Config{Slots: 2, HTTP: "127.0.0.1:0"})
	s.Add("sparse", string(rareSales(days, days+2, false)))
	s.Add("dense", string(rareSales(days, days+2, true)))

	var asked []string
	for item := range rareItems {
		asked = append(asked, fmt.Sprintf(`{"day": %q, "item": "i%d"}`, salesDay(days+8), item))
	}
	forecasts := func(model string) []float64 {
		s.Until("all rows of "+model, func() bool { return s.Status(model).Examples == (days+2)*rareItems })
		s.End(model)
		path := fmt.Sprintf("/v1/models/%s/versions/%d:predict", model, s.Finish(model).Champion)
		var answer struct{ Predictions []float64 }
		s.Until("a forecast of "+model, func() bool {
			status, text := post(t, s, path, `{"instances": [`+strings.Join(asked, ",")+`]}`)
			return status == http.StatusOK && json.Unmarshal(text, &answer) == nil && slices.Min(answer.Predictions) < slices.Max(answer.Predictions)
		})
		return answer.Predictions
	}
	dense, sparse := forecasts("dense"), forecasts("sparse")
	var bias, distance float64
	for item, want := range dense {
		bias += (sparse[item] - want) / rareItems
		distance += math.Abs(sparse[item]-want) / rareItems
	}
	// The jobs differ in the order of a day's rows. Without the rows of 0, the bias would be about 1.5.
	if math.Abs(bias) > 0.04 || distance > 0.12 {
		t.Errorf("the forecasts are %.2f, and %.2f with the rows of 0", sparse, dense)
	}
	text, err := s.Jobs().Spec(s.Ctx, "sparse")
	if err != nil || !strings.Contains(text, "missing: zero") || strings.Contains(text, ".filled") {
		t.Errorf("the job file: %v\n%s", err, text)
	}
}

// A job that would not get the right rows of 0 is refused, and leaves no pipe behind.
func TestMissingStepsAreRefused(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 1})
	s.Produce("sales", 1, rareSales(100, 150, false))
	s.Add("sales", string(rareSales(0, 100, false)))
	for keys, want := range map[string]string{
		"stream: {topic: sales}\nseries: {missing: zero}":                    "needs rows in time order",
		"stream: {topic: sales}\nseries: {missing: none}":                    "unknown value",
		"stream: {topic: sales, from: latest}\nseries: {missing: zero}":      "needs all rows",
		"stream: {topic: sales}\nseries: {missing: zero}\nignore: [item]":    "one row per series and step",
		"stream: {topic: sales}\nseries: {missing: zero, by: [day_of_week]}": "day_of_week",
	} {
		_, err := s.SubmitText("model: m\nlabel: {column: sold, delay: 7d}\ntime: {column: day}\n"+keys+"\n", nil)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", keys, err)
		}
	}
	topics, err := s.Stream().Topics(s.Ctx)
	if err != nil || !slices.Equal(topics, []string{"sales"}) {
		t.Errorf("the topics are %v: %v", topics, err)
	}
}
