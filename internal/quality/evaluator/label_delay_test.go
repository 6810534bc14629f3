package evaluator

import (
	"errors"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

// versionAt returns a version that has learned the first n rows of payments(…, 1).
func versionAt(n int64) tidemill.Version {
	return tidemill.Version{Model: "m", Job: "m", Number: n, Cut: tidemill.Cut{n}, Watermark: (28_000_000 + n) * 60_000}
}

func TestRowsWithinTheLabelDelayAreLeftOut(t *testing.T) {
	all := payments(1000, 1)
	for i := range all {
		all[i].country = "de"
	}
	for _, delay := range []string{"100m", "100 rows"} {
		r := newReplay(t, strings.Replace(job, "{column: y}", "{column: y, delay: "+delay+"}", 1))
		fill(t, r.Stream, "t", 1, all)
		var got seen
		e := evaluator(r, &got)
		e.Version = versionAt(500)
		out, err := e.EvaluateTopic(t.Context(), "t")
		must(t, err)
		got.check(t, all[600:], all)
		if out.TooRecent != 100 || out.LabelDelay == "" {
			t.Errorf("%s: %d rows are left out at the delay %q", delay, out.TooRecent, out.LabelDelay)
		}

		for _, learned := range []int64{950, 1000} {
			e = evaluator(r, nil)
			e.Version = versionAt(learned)
			_, err = e.EvaluateTopic(t.Context(), "t")
			tooRecent, ok := errors.AsType[*TooRecentError](err)
			if !ok || !errors.Is(err, tidemill.ErrInvalid) {
				t.Fatalf("%s: after %d rows: %v", delay, learned, err)
			}
			var order []int64
			for _, v := range tooRecent.OldEnough([]tidemill.Version{versionAt(100), versionAt(700), versionAt(750), versionAt(890), versionAt(900)}) {
				order = append(order, v.Number)
			}
			if len(order) != 4 || order[0] != 700 || order[1] != 100 || order[2] != 750 {
				t.Errorf("%s: after %d rows, the older versions are %v", delay, learned, order)
			}
		}

		for _, keepAll := range []bool{false, true} {
			e = evaluator(r, nil)
			e.Version, e.All = versionAt(500), keepAll
			out, err = e.EvaluateTable(t.Context(), tableOf(all[400:]))
			must(t, err)
			want, unknown := int64(600), delay == "100 rows" && !keepAll
			if delay == "100m" && !keepAll {
				want = 400
			}
			if out.Rows != want || out.Rows+out.TooRecent != 600 || unknown != strings.Contains(strings.Join(out.Notes, ""), "it is not known how long") {
				t.Errorf("%s, all: %v: %d rows of a file, %d left out, notes %q", delay, keepAll, out.Rows, out.TooRecent, out.Notes)
			}
		}
	}
}
