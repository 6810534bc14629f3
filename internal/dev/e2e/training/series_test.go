package training

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
)

// salesDay returns the date of a day of the series that sales writes.
func salesDay(day int) string {
	return time.Date(2024, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
}

// meanSales returns the expected label of a store on a day.
func meanSales(store, day int) float64 { return float64(100*(store+1) + 30*(day%7) + day) }

// sales returns the rows of four daily series as CSV.
func sales(from, to int) []byte {
	text := []byte("day,store,sold\n")
	for day := from; day < to; day++ {
		r := rand.New(rand.NewPCG(uint64(day), 1))
		for store := range 4 {
			text = fmt.Appendf(text, "%s,s%d,%.1f\n", salesDay(day), store, meanSales(store, day)+3*r.NormFloat64())
		}
	}
	return text
}

// post sends a request to the node, and returns the status and the body of the response.
func post(t *testing.T, s *e2e.System, path, body string) (int, []byte) {
	t.Helper()
	req, err := http.NewRequestWithContext(s.Ctx, http.MethodPost, "http://"+s.Info().HTTP+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, text
}

// A job finds its series, and has the same bits after a restart. Both protocols give
// its quantiles, and refuse a row beyond the horizon until the next labels are in the topic.
func TestSeries(t *testing.T) {
	const days = 200
	dir := t.TempDir()
	s := e2e.Start(t, dir, node.Config{Slots: 2, HTTP: "127.0.0.1:0"})
	job := func(name, topic string) {
		s.Submit(e2e.Parse(t, fmt.Appendf(nil, "model: %s\nstream: {topic: %s}\nlabel: {column: sold, delay: 7d}\ntrain: {until_end: true, snapshot: {every: 100 rows, keep: 100}}\n", name, topic), nil))
	}
	s.Produce("sales", 1, sales(0, days))
	job("whole", "sales")
	whole := s.Finish("whole")
	if notes := strings.Join(whole.Choice.Notes, " "); !strings.Contains(notes, "4 daily series, by store") {
		t.Fatal(notes)
	}
	job("sales", "sales")
	s.Until("a snapshot", func() bool { return s.Status("sales").SnapshotExamples > 0 })
	s.Stop()
	s = e2e.Start(t, dir, node.Config{Slots: 1, HTTP: "127.0.0.1:0"})
	if again := s.Finish("sales"); again.Digest != whole.Digest {
		t.Errorf("the digest is %v after a restart, and %v without", again.Digest, whole.Digest)
	}
	s.CheckRebuild("sales")

	type row struct {
		Prediction float64
		Low        float64 `json:"quantile_0.1"`
		High       float64 `json:"quantile_0.9"`
		Stale      bool
	}
	ask := func(day int, more string) (row, string) {
		status, text := post(t, s, "/v1/models/sales:predict", fmt.Sprintf(`{"instances": [{"day": %q, "store": "s2"}], "quantiles": [0.1, 0.9]%s}`, salesDay(day), more))
		var answer struct{ Predictions []row }
		if status != http.StatusOK || json.Unmarshal(text, &answer) != nil {
			return row{}, string(text)
		}
		return answer.Predictions[0], ""
	}
	const last = days + 6
	var got row
	s.Until("a forecast", func() bool {
		got, _ = ask(last, "")
		return math.Abs(got.Prediction-meanSales(2, last)) < 12
	})
	if width := got.High - got.Low; got.Low > got.Prediction || got.High < got.Prediction || width < 5 || width > 25 {
		t.Errorf("the forecast is %+v", got)
	}
	if _, refusal := ask(last+1, ""); !strings.Contains(refusal, "forecasts up to "+salesDay(last)) {
		t.Errorf("a row beyond the horizon: %q", refusal)
	}
	if stale, refusal := ask(last+1, `, "stale": true`); !stale.Stale {
		t.Errorf("a stale answer: %+v %s", stale, refusal)
	}

	infer := func(parameters string) (int, []byte) {
		return post(t, s, "/v2/models/sales/infer", fmt.Sprintf(`{"parameters": {%s}, "inputs": [{"name": "day", "datatype": "BYTES", "shape": [1], "data": [%q]},
			{"name": "store", "datatype": "BYTES", "shape": [1], "data": ["s2"]}]}`, parameters, salesDay(last+1)))
	}
	for parameters, want := range map[string]string{
		``: "forecasts up to", `"quantiles": "1.5"`: "between 0 and 1", `"quantiles": true`: "list of numbers",
		`"stale": true`: `"name":"stale","datatype":"BOOL","shape":[1],"data":[true]`, `"stale": true, "quantiles": [0.5]`: `"name":"quantile_0.5"`,
	} {
		if _, text := infer(parameters); !bytes.Contains(text, []byte(want)) {
			t.Errorf("%s: %s", parameters, text)
		}
	}
	s.Add("sales", string(sales(days, days+1)))
	if status, text := infer(`"quantiles": "0.1,0.9"`); status != http.StatusOK {
		t.Errorf("just after the next labels: %s", text)
	}
}

// A job without series answers a request beyond its delay, and reports it.
func TestRequestsBeyondTheDelay(t *testing.T) {
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	s.Produce("sales", 1, sales(0, 200))
	s.Submit(e2e.Parse(t, []byte(`model: sales
stream: {topic: sales}
label: {column: sold, delay: 7d}
time: {column: day}
series: off
columns: [{name: recent, mean: sold, by: [store], within: 14d}]
gate: {mode: "off"}
train: {snapshot: {every: 800 rows}}
`), nil))
	noticed := func(day int) bool {
		status, _ := post(t, s, "/v1/models/sales:predict", fmt.Sprintf(`{"instances": [{"day": %q, "store": "s2"}]}`, salesDay(day)))
		return status == http.StatusOK && strings.Contains(fmt.Sprint(s.Status("sales").Notices), "after the newest label")
	}
	s.Until("a version serves", func() bool { return s.Status("sales").Champion > 0 })
	for range 20 {
		if noticed(206) {
			t.Fatal("a request within the delay raised the notice")
		}
	}
	s.Until("the notice", func() bool { return noticed(215) })
}

// A job that is too short for the gate answers with its baseline, with intervals, and marks paused and new series.
func TestBaselineOfSeriesServes(t *testing.T) {
	const days = 40
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	text := []byte("day,store,sold\n")
	for day := range days {
		text = fmt.Appendf(text, "%s,large,%v\n", salesDay(day), 1000+100*(day%7)+day%3)
		if day < 20 {
			text = fmt.Appendf(text, "%s,closed,%v\n", salesDay(day), 5+day%2)
		}
	}
	s.Produce("sales", 1, text)
	s.Submit(e2e.Parse(t, []byte("model: sales\nstream: {topic: sales}\nlabel: {column: sold, delay: 7d}\ntrain: {until_end: true}\n"), nil))
	s.Finish("sales")

	var answer struct {
		Predictions []struct {
			Prediction float64
			Low        float64 `json:"quantile_0.1"`
			High       float64 `json:"quantile_0.9"`
			State      string  `json:"series_state"`
		}
	}
	rows := fmt.Sprintf(`"instances": [{"day": %[1]q, "store": "large"}, {"day": %[1]q, "store": "closed"}, {"day": %[1]q, "store": "other"}]`, salesDay(days+3))
	s.Until("an answer", func() bool {
		status, text := post(t, s, "/v1/models/sales:predict", `{"quantiles": [0.1, 0.9], `+rows+`}`)
		return status == http.StatusOK && json.Unmarshal(text, &answer) == nil
	})
	if st := s.Status("sales"); st.Champion != 0 || st.Constant == nil || st.Progress.PriorLoss <= 0 {
		t.Errorf("version %d serves, with %+v", st.Champion, st.Progress)
	}
	if st := s.Status("sales"); strings.Contains(fmt.Sprint(st.Choice.Notes), "leak") || st.Served.Series.ScaledError > 0.3 {
		t.Errorf("the notes are %q, and the errors %+v", st.Choice.Notes, st.Served.Series)
	}
	for i, want := range []struct {
		low, high float64 // bounds of the prediction
		state     string
	}{{1095, 1105, "live"}, {5, 6, "paused"}, {5, 1602, "new"}} {
		got := answer.Predictions[i]
		if got.Prediction < want.low || got.Prediction > want.high || got.State != want.state || !(got.Low < got.Prediction && got.Prediction < got.High) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	var plain struct{ Predictions []float64 }
	if _, text := post(t, s, "/v1/models/sales:predict", "{"+rows+"}"); json.Unmarshal(text, &plain) != nil || len(plain.Predictions) != 3 {
		t.Errorf("without quantiles: %s", text)
	}
}
