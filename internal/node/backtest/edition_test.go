package backtest

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// The number of an edition goes into no seed and no learned state, so the editions from 3 on train the same bits
// in a job that uses none of their differences. Edition 5 learns categories differently in auto.
func TestEditionsLearnTheSameBits(t *testing.T) {
	rows := csvOf(t, events(600))
	train := func(t *testing.T, job string) *snapshot.VersionFiles {
		ctx := t.Context()
		r := &backtestRun{cfg: config(t, fileOf(t, rows), "400 rows", "20 rows", job)}
		r.cfg.Progress = func(int64, int64) {}
		defer r.close()
		check(t, errors.Join(r.findLabelDelay(ctx), r.loadSortedRows(ctx), r.findScoredRange(ctx)))
		store, err := snapshot.OpenBucket(ctx, "mem://")
		check(t, err)
		defer store.Close()
		entries, err := r.prepareContenders(ctx, store)
		check(t, err)
		p, err := newContenderRun(ctx, r, &entries[0], store)
		check(t, err)
		check(t, r.runContenders(ctx, []*contenderRun{p}, newScoreboard(r, []*contenderRun{p}, tidemill.Delay{Rows: 400})))
		v, err := p.learner.Server.Version()
		check(t, err)
		return v
	}
	const delayed = head + "label: {column: y, delay: 20 rows}\n"
	const deepfm = head + "label: {column: y}\n" + features + "architecture: {kind: deepfm, dropout: 0.2}\ntrain: {lanes: 2}\n"
	for name, c := range map[string]struct {
		job         string
		first, last int // the later editions up to last are compared with first
	}{
		"auto":            {delayed + "ignore: [id]\n", tidemill.RulesLanes, tidemill.RulesRequests},
		"auto from 5 on":  {delayed + "ignore: [id]\n", tidemill.RulesJoins, tidemill.RulesGraphs},
		"auto on numbers": {delayed + "features: [{column: x}]\n", tidemill.RulesLanes, tidemill.RulesNow},
		"deepfm":          {deepfm, tidemill.RulesLanes, tidemill.RulesNow},
		"windows":         {delayed + "columns: [{name: earlier, mean: y, rows: 50}]\nfeatures: [{column: x}, {column: earlier}]\n", tidemill.RulesRequests, tidemill.RulesNow},
	} {
		t.Run(name, func(t *testing.T) {
			want := train(t, fmt.Sprintf("%srules: %d\n", c.job, c.first))
			for rules := c.first + 1; rules <= c.last; rules++ {
				got := train(t, fmt.Sprintf("%srules: %d\n", c.job, rules))
				if want.Spec.Rules != c.first || got.Spec.Rules != rules || len(got.Transforms) == 0 {
					t.Fatalf("the editions are %d and %d, with %d bytes of state", want.Spec.Rules, got.Spec.Rules, len(got.Transforms))
				}
				got.Spec.Rules = c.first
				if !reflect.DeepEqual(want, got) {
					t.Errorf("the versions of editions %d and %d differ in more than their edition", c.first, rules)
				}
			}
		})
	}
}
