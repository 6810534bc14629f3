package versions

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/jobs"
)

// A warm start accepts the same label however it is written, with listed or inferred features on either side.
func TestWarmStartWithTheSameLabel(t *testing.T) {
	t.Parallel()
	const listed = ", features: [{column: card}]"
	for _, c := range []struct{ name, before, after, refusal string }{
		{"0 and 1", "{column: fraud}" + listed, "{column: fraud}", ""},
		{"other spelling", "{column: fraud}", "{column: fraud, positive: ['1.0']}" + listed, ""},
		{"regression", "{column: fraud, type: regression, offset: 5}" + listed, "{column: fraud}", ""},
		{"offset", "{column: fraud, type: regression, offset: 5}", "{column: fraud, type: regression}" + listed, ""},
		{"order of classes", "{column: shop, type: multiclass, classes: [s5, s0, s1, s2, s3, s4]}" + listed, "{column: shop}", ""},
		{"other positives", "{column: fraud}", "{column: fraud, positive: ['0']}", "other values are positive"},
		{"other type", "{column: fraud}", "{column: fraud, type: regression}", "its type was binary"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			const job = "{model: fraud, stream: {topic: payments}, train: {until_end: true}, label: "
			s := newShop(t)
			s.Add("payments", s.payments(200))
			s.accept(job+c.before+"}", nil)
			s.Finish("fraud")
			s.Command("fraud", jobs.VerbSavepoint, map[string]string{"label": "upgrade"})
			_, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(job + c.after + "}"), File: "job", From: jobs.From{Name: "upgrade", Yes: true}})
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
		e2e.Predictions(t, s.Info().HTTP, "fraud", map[string]any{"instances": []any{map[string]any{"shop": "s1", "refunded": "kept"}}, "quantiles": []float64{0.9}})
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
		return s.notice("fraud", wire.NoticeOutputs, "") != ""
	})
	for range 6 {
		more()
	}
	ask()
	s.Command("", jobs.VerbPromote, map[string]string{"model": "fraud-rival", "by": "ann", "why": "clients follow"})
	s.Until("the rival takes over", func() bool {
		more()
		d, err := s.Serving().Describe(s.Ctx, "fraud", "")
		return err == nil && len(d.Inputs) == 2
	})
}
