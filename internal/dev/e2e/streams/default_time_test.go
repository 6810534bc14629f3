package streams

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// A request without a time is told if the present lies far beyond the data. The model's page shows its joins.
func TestOldLogWithAggregates(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{HTTP: "127.0.0.1:0"})
	rows := "ts,customer,amount,y\n"
	for i := range 600 {
		rows += fmt.Sprintf("%s,c%d,%d,%d\n", time.Date(1998, 1, 1, i, 0, 0, 0, time.UTC).Format(time.RFC3339), i%7, i%2, i%2)
	}
	s.Add("orders", rows)
	s.Add("visits", rows)
	send := func(method, path, body string) string {
		request, _ := http.NewRequestWithContext(s.Ctx, method, "http://"+s.Info().HTTP+path, strings.NewReader(body))
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		return fmt.Sprint(response.Header, string(text))
	}
	for model, column := range map[string]string{
		"windowed": "COUNT(*) OVER (PARTITION BY o.customer ORDER BY o.ts RANGE INTERVAL '365' DAY PRECEDING)",
		"joined":   "(SELECT SUM(v.amount) FROM visits v WHERE v.customer = o.customer AND v.ts BETWEEN o.ts - INTERVAL '8w' AND o.ts)",
	} {
		statement := fmt.Sprintf("CREATE MODEL %s WITH (architecture.kind = 'logistic') AS SELECT o.amount, %s AS n, o.y AS label FROM orders o", model, column)
		if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(statement), File: "m.sql", UntilEnd: true}); err != nil {
			t.Fatal(err)
		}
		s.Finish(model)
		ask := func(more string) string {
			return send(http.MethodPost, "/v1/models/"+model+":predict", `{"instances": [{"customer": "c1", "amount": 1`+more+`}]}`)
		}
		s.Until("a marked answer", func() bool { return strings.Contains(ask(""), "Tidemill-Beyond-Data-Ms") })
		if got := ask(`, "ts": "1998-01-26T00:00:00Z"`); strings.Contains(got, "Beyond-Data-Ms:") || !strings.Contains(got, "predictions") {
			t.Errorf("%s, with a time: %s", model, got)
		}
	}
	s.Until("the job's notice", func() bool {
		return strings.Contains(fmt.Sprint(s.Status("joined").Problems), "requests without a time")
	})
	const want = `"SUM(amount) over 56d ON visits.customer = customer AND ts \u003e= visits.ts","100.0 % of 600"`
	if got := send(http.MethodGet, "/page/state?form=joined", ""); !strings.Contains(got, want) {
		t.Errorf("the page lacks %s: %s", want, got)
	}
}

// A pipe scores a row without a time as one with the present time.
func TestPipeGivesTheDefaultTime(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	now, rows := time.Now().UTC(), "ts,x,y\n"
	for i := range 2000 { // only the present month, and the one that may begin during the test, have positive labels
		at := now.AddDate(0, 0, i-2000)
		rows += fmt.Sprintf("%s,%d,%v\n", at.Format(time.RFC3339), i%2, at.Month() == now.Month() || at.Month() == now.Add(time.Hour).Month())
	}
	s.Add("days", rows)
	s.Add("asked", "ts,x\n,1\n"+now.AddDate(0, -6, 0).Format(time.RFC3339)+",1\n")
	s.Submit(e2e.Parse(t, []byte("model: m\nstream: {topic: days}\nlabel: {column: y}\ntime: {column: ts}\nfeatures: [{column: ts, part: month}, {column: x}]\n"+
		"architecture: {kind: auto}\ntrain: {until_end: true, snapshot: {every: 500 rows}}"), nil))
	s.Finish("m")
	s.Until("the last version to be judged", func() bool { return !s.Status("m").Judging })
	if st := s.Status("m"); st.Champion == 0 {
		t.Fatalf("no version serves: %+v", st)
	}
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte("INSERT INTO scored SELECT ts, PREDICT(m) AS p FROM asked QUALIFY p > 0.5"), File: "p.sql", UntilEnd: true}); err != nil {
		t.Fatal(err)
	}
	s.Finish("scored")
	if got := fmt.Sprint(s.Rows("scored", "ts")); got != "[(null)]" {
		t.Errorf("the positive rows have the times %s", got)
	}
}
