package backtest

import (
	"errors"
	"reflect"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// The number of an edition goes into no seed and no learned state, so editions 3 and 4 train the same bits.
func TestEdition4LearnsAsEdition3(t *testing.T) {
	rows := csvOf(t, events(600))
	train := func(t *testing.T, job string) *snapshot.VersionFiles {
		ctx := t.Context()
		r := &backtestRun{cfg: config(t, fileOf(rows), "400 rows", "20 rows", job)}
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
	for name, job := range map[string]string{
		"auto":   head + "label: {column: y, delay: 20 rows}\nignore: [id]\n",
		"deepfm": head + "label: {column: y}\n" + features + "architecture: {kind: deepfm, dropout: 0.2}\ntrain: {lanes: 2}\n",
	} {
		t.Run(name, func(t *testing.T) {
			three, four := train(t, job+"rules: 3\n"), train(t, job+"rules: 4\n")
			if three.Spec.Rules != 3 || four.Spec.Rules != 4 || len(four.Transforms) == 0 {
				t.Fatalf("the editions are %d and %d, with %d bytes of state", three.Spec.Rules, four.Spec.Rules, len(four.Transforms))
			}
			four.Spec.Rules = 3
			if !reflect.DeepEqual(three, four) {
				t.Error("the versions differ in more than their edition")
			}
		})
	}
}
