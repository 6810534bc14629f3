package streams

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/internal/quality/columnstats"
	"github.com/tidemill/tidemill/internal/stream/produce"
	"github.com/tidemill/tidemill/internal/stream/source/file"
	"github.com/tidemill/tidemill/jobs"
)

const noticed = `
model: m
stream: {topic: t}
time: {column: ts}
label: {column: y}
features: [{name: amount, column: amount}]
architecture: {kind: logistic}
train: {snapshot: {every: 1000 rows}}
`

// TestRenamedColumnIsNoticed checks that a running job reports, within 1,000 rows, a renamed column and a timestamp in
// the future. A single such timestamp must not move the watermark.
func TestRenamedColumnIsNoticed(t *testing.T) {
	t.Parallel()
	testrun.SkipUnlessSlow(t, "notices come at their own pace")
	s := e2e.Start(t, t.TempDir(), node.Config{})
	now := time.Now().UTC()
	add := func(column string, from, to int) {
		t.Helper()
		var b bytes.Buffer
		fmt.Fprintf(&b, "%s,y,ts\n", column)
		for i := from; i < to; i++ {
			ts := now
			if i == 1500 {
				ts = now.AddDate(20, 0, 0)
			}
			fmt.Fprintf(&b, "%d.5,%d,%s\n", i, i%2, ts.Format(time.RFC3339))
		}
		_, err := produce.Run(s.Ctx, s.Stream(), produce.Config{Topic: "t", Stdin: &b, ID: fmt.Sprint(from), Read: file.Options{Format: file.CSV}})
		if err != nil {
			t.Fatal(err)
		}
	}
	add("amount", 0, 2000)
	s.Submit(e2e.Parse(t, []byte(noticed), func(sp *tidemill.Spec) { sp.Train.UntilEnd = false }))
	s.Until("the job has read all rows", func() bool { return s.Status("m").Snapshot >= 2 })
	if m := s.Manifest("m"); m.WatermarkMS == 0 || m.WatermarkMS > now.UnixMilli() {
		t.Errorf("the watermark is %v, events are of %v", time.UnixMilli(m.WatermarkMS), now)
	}
	add("amounts", 2000, 2900)
	// columns returns only the notices about columns, because the job may also report that there is nothing to learn.
	columns := func() []jobs.Notice {
		return slices.DeleteFunc(s.Status("m").Notices, func(n jobs.Notice) bool { return n.Kind != columnstats.Column })
	}
	s.Until("the job says what is missing", func() bool {
		last := columns()
		return len(last) == 1 && last[0].Column == "amount" && strings.Contains(last[0].What, `"amounts"`)
	})
	add("amount", 2900, 3800)
	s.Until("the job is content again", func() bool { return len(columns()) == 0 })
}

// A job reports computed columns whose values are not numbers.
func TestNotNumbersAreNoticed(t *testing.T) {
	t.Parallel()
	s := e2e.Start(t, t.TempDir(), node.Config{})
	var b bytes.Buffer
	fmt.Fprintln(&b, "amount,y,ts")
	for i := range 400 {
		fmt.Fprintf(&b, "%d,%d,2026-05-01T00:00:00Z\n", i, i%2)
	}
	s.Produce("t", 1, b.Bytes())
	s.Submit(e2e.Parse(t, []byte(noticed), func(sp *tidemill.Spec) {
		sp.Columns = []tidemill.MemorySpec{{Name: "share", Expr: "1 / (amount % 4)"}, {Name: "log", Expr: "LN(1 + amount)"}}
		sp.Features = append(sp.Features, tidemill.FeatureSpec{Name: "share", Column: "share"}, tidemill.FeatureSpec{Name: "log", Column: "log"})
		sp.Where, sp.Train.UntilEnd = "amount >= 200", false // keep the job running until its rows have been checked
	}))
	s.Until("the job counts what is no number", func() bool {
		var all []jobs.Notice
		for _, n := range s.Status("m").Notices {
			if n.Kind == jobs.NoticeNumber {
				all = append(all, n)
			}
		}
		return len(all) == 1 && all[0].Column == "share" && strings.Contains(all[0].What, "missing in 50 of 400 sampled rows")
	})
}
