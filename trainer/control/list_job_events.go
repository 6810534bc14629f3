package control

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// shownRecords is the number of recent snapshots, versions and champion records from which Events reports.
const shownRecords = 50

// Events returns the history of a job and of its versions, oldest first.
func (svc *Service) Events(ctx context.Context, job string) ([]jobrecord.Event, error) {
	a, err := svc.readJobRecord(ctx, job)
	_, perr := svc.pipeStatus(ctx, job)
	if err != nil && perr != nil {
		return nil, err
	}
	out, err := jobrecord.Events(ctx, svc.cfg.Bucket, job)
	if err != nil {
		return nil, err
	}
	if perr == nil { // a pipe has neither snapshots nor versions
		return out, nil
	}
	for _, more := range []func(context.Context, *tidemill.Assignment) ([]jobrecord.Event, error){svc.listSnapshotEvents, svc.listVersionEvents} {
		some, err := more(ctx, &a)
		if err != nil {
			return nil, err
		}
		out = append(out, some...)
	}
	slices.SortStableFunc(out, func(a, b jobrecord.Event) int { return a.At.Compare(b.At) })
	return out, nil
}

func (svc *Service) listSnapshotEvents(ctx context.Context, a *tidemill.Assignment) ([]jobrecord.Event, error) {
	chain, err := snapshot.ManifestChain(svc.cfg.Bucket, a.Job)
	if err != nil {
		return nil, err
	}
	numbers, err := chain.List(ctx, 0)
	if err != nil {
		return nil, err
	}
	var out []jobrecord.Event
	for _, n := range numbers[max(0, len(numbers)-shownRecords):] {
		m, err := snapshot.ReadManifest(ctx, chain, n)
		switch {
		case err != nil && !retry.IsDataLoss(err):
			return nil, err
		case err == nil && m.Fence == nil:
			out = append(out, jobrecord.Event{At: m.Created, Kind: "snapshot", What: fmt.Sprintf("snapshot %d of %d examples", m.Number, m.Examples)})
		}
	}
	return out, nil
}

func (svc *Service) listVersionEvents(ctx context.Context, a *tidemill.Assignment) ([]jobrecord.Event, error) {
	b, model := svc.cfg.Bucket, a.Spec.Model
	numbers, err := registry.ListVersions(ctx, b, model)
	if err != nil {
		return nil, err
	}
	var out []jobrecord.Event
	for _, n := range numbers[max(0, len(numbers)-shownRecords):] {
		ds, err := registry.ReadDecisions(ctx, b, model, n)
		if err != nil && !retry.IsDataLoss(err) {
			return nil, err
		}
		for _, d := range ds {
			out = append(out, jobrecord.Event{At: d.At, Kind: "version", What: fmt.Sprintf("version %d is %s by %s: %s", n, d.Decision, d.By, d.Reason)})
		}
	}
	chain, err := registry.ChampionChain(b, model)
	if err != nil {
		return nil, err
	}
	if numbers, err = chain.List(ctx, 0); err != nil {
		return nil, err
	}
	for _, n := range numbers[max(0, len(numbers)-shownRecords):] {
		c, err := registry.ReadChampion(ctx, chain, n)
		if err != nil && !retry.IsDataLoss(err) {
			return nil, err
		}
		if err == nil && c.Kind != registry.ChampionFence && c.Kind != "gate" {
			out = append(out, jobrecord.Event{At: c.At, Kind: "champion", What: fmt.Sprintf("%s version %d by %s: %s", describeChampionChange(c.Kind), c.Version, c.By, c.Why)})
		}
	}
	return out, nil
}

// describeChampionChange returns the words that describe a change of champion of the given kind in a job's event history, such as
// "promotion of". The caller appends the version.
func describeChampionChange(kind string) string {
	switch kind {
	case gate.KindWithdraw:
		return "withdrawal of"
	case gate.KindPromote:
		return "promotion of"
	case gate.KindTakeover:
		return "switch to"
	}
	return kind + " to"
}
