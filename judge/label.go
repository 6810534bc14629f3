package judge

import (
	"context"
	"errors"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/judge/gate"
)

// Label is that requests may ask for a version of a model by a name, because somebody says so.
type Label struct {
	Model, Name string
	Version     int64 // 0: no version has the name any more
	By, Why     string
}

// Label implements Service. It is no decision of the gate, whose champion goes on to answer whoever names no version: nobody has to
// judge the model for it. A version that is damaged, or cannot answer, gets no name.
func (j *Judge) Label(ctx context.Context, l Label) (map[string]int64, error) {
	if err := registry.CheckLabel(l.Name); err != nil {
		return nil, err
	}
	if l.Version != 0 {
		if err := j.sound(ctx, l.Model, l.Version); err != nil {
			return nil, err
		}
	}
	now, err := registry.SetLabel(ctx, j.cfg.Bucket, registry.Labels{Model: l.Model, Name: l.Name, Version: l.Version, By: l.By, Why: l.Why, At: time.Now()})
	if err != nil {
		return nil, err
	}
	j.log.Info("a label was set", "model", l.Model, "label", l.Name, "version", l.Version, "by", l.By, "why", l.Why)
	j.Offered(l.Model) // labelled versions are followed
	if j.cfg.Events.Labelled != nil {
		j.cfg.Events.Labelled(l.Model)
	}
	return now.Labels, nil
}

// sound refuses a version that could not serve, whatever its predictions are worth.
func (j *Judge) sound(ctx context.Context, model string, version int64) error {
	files, err := snapshot.ReadVersion(ctx, j.cfg.Bucket, model, version)
	if err != nil {
		return err
	}
	mech, m := examine(files, j.cfg.Isolator)
	if m != nil {
		m.Close()
	}
	if v, why, _ := gate.Decide(tidemill.GateSpec{Mode: tidemill.GateOff}, gate.Facts{Mechanics: mech}); v.Decision == tidemill.Rejected {
		return tidemill.Invalid("version %d of model %s cannot serve: %s", "", version, model, why)
	}
	return nil
}

// labels returns the names that each version of a model has.
func labels(ctx context.Context, b *blob.Bucket, model string) (map[int64][]string, error) {
	c, err := registry.LabelChain(b, model)
	if err != nil {
		return nil, err
	}
	rec, err := registry.ReadLabels(ctx, c)
	if err != nil && !errors.Is(err, tidemill.ErrCorrupt) {
		return nil, err
	}
	all := map[int64][]string{}
	for name, n := range rec.Labels {
		all[n] = append(all[n], name)
	}
	for _, names := range all {
		slices.Sort(names)
	}
	return all, nil
}
