package versions

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/jobs"
)

// A warm start accepts the same label however it is written, with listed or inferred features on either side.
func TestWarmStartWithTheSameLabel(t *testing.T) {
	t.Parallel()
	// Inference finds only the column card, so that both jobs have the same features.
	const listed, inferred = ", features: [{column: card}]", ", ignore: [id, refunded, ts, shop]"
	for _, c := range []struct{ name, before, after, refusal string }{
		{"0 and 1", "{column: fraud}" + listed, "{column: fraud}" + inferred, ""},
		{"other spelling", "{column: fraud}" + inferred, "{column: fraud, positive: ['1.0']}" + listed, ""},
		{"regression", "{column: fraud, type: regression, offset: 5}" + listed, "{column: fraud}" + inferred, ""},
		{"offset", "{column: fraud, type: regression, offset: 5}" + inferred, "{column: fraud, type: regression}" + listed, ""},
		{"order of classes", "{column: shop, type: multiclass, classes: [s5, s0, s1, s2, s3, s4]}" + listed, "{column: shop}, ignore: [id, refunded, ts, fraud]", ""},
		{"other positives", "{column: fraud}" + inferred, "{column: fraud, positive: ['0']}" + inferred, "other values are positive"},
		{"other type", "{column: fraud}" + inferred, "{column: fraud, type: regression}" + inferred, "its type was binary"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			const job = "stream: {topic: payments}, train: {until_end: true}, label: "
			s := newShop(t)
			s.Add("payments", s.payments(200))
			s.accept("{model: fraud, "+job+c.before+"}", nil)
			s.Finish("fraud")
			s.Savepoint("fraud", "upgrade")
			_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte("{model: next, " + job + c.after + "}"), File: "job", From: jobs.From{Name: "fraud/upgrade", Yes: true}})
			if (err != nil) != (c.refusal != "") || !strings.Contains(fmt.Sprint(err), c.refusal) {
				t.Error(err)
			}
		})
	}
}

// A better rival without quantiles gets a warning, and waits while clients ask for them, or until it is promoted.
func TestTakeoverWaitsForQuantiles(t *testing.T) {
	t.Parallel()
	const job = `{model: fraud, stream: {topic: payments}, label: {column: fraud, type: regression}, features: [%s], architecture: {kind: %s},
  train: {batch: 16, linger: 20ms, snapshot: {every: 300 rows}}}`
	s := newShop(t)
	s.Add("payments", s.payments(1200))
	s.accept(fmt.Sprintf(job, "{column: shop}", "auto"), nil)
	s.serves("fraud")
	ask := func() {
		t.Helper()
		body := strings.NewReader(`{"instances": [{"shop": "s1", "refunded": "kept"}], "quantiles": [0.9]}`)
		req, err := http.NewRequestWithContext(s.Ctx, http.MethodPost, "http://"+s.Info().HTTP+"/v1/models/fraud:predict", body)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Fatal("a request for quantiles gets", resp.Status)
		}
	}
	ask()
	st := s.accept(fmt.Sprintf(job, "{column: shop}, {column: refunded}", "linear"), func(o *jobs.Submission) { o.RivalOf = "fraud" })
	if !slices.ContainsFunc(st.Notes, func(note string) bool { return strings.Contains(note, "requests for quantiles fail") }) {
		t.Error("no warning:", st.Notes)
	}
	more := func() {
		s.Add("payments", s.payments(300))
		s.Until("the rows are trained", func() bool { return s.Status("fraud").Cut.Rows() > int64(s.rows-300) })
	}
	s.Until("a notice names the quantiles", func() bool {
		more()
		return s.notice("fraud", jobs.NoticeOutputs, "") != ""
	})
	for range 3 {
		more()
	}
	ask()
	s.Promote("fraud-rival", 0, "clients follow")
	s.Until("the rival takes over", func() bool {
		more()
		d, err := s.Serving().Describe(s.Ctx, "fraud", "")
		return err == nil && len(d.Inputs) == 2
	})
}
