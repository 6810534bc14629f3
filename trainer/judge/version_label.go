package judge

import (
	"context"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/models"
)

// Label is an order to give a version a name by which requests can select it.
type Label struct {
	Model, Name string
	Version     int64 // version to label; 0 removes the label
	By, Why     string
}

// Label implements Service. A label does not change the champion, so it needs no lease. A version that is damaged or cannot predict
// is refused.
func (j *Judge) Label(ctx context.Context, l Label) (map[string]int64, error) {
	if err := registry.CheckVersionLabel(l.Name); err != nil {
		return nil, err
	}
	if l.Version != 0 {
		if err := j.checkServable(ctx, l.Model, l.Version); err != nil {
			return nil, err
		}
	}
	now, err := registry.SetVersionLabel(ctx, j.cfg.Bucket, registry.Labels{Model: l.Model, Name: l.Name, Version: l.Version, By: l.By, Why: l.Why, At: time.Now()})
	if err != nil {
		return nil, err
	}
	j.log.Info("a label was set", "model", l.Model, "label", l.Name, "version", l.Version, "by", l.By, "why", l.Why)
	j.Offered(l.Model) // the judge must start to measure the labelled version
	if j.cfg.Events.Labelled != nil {
		j.cfg.Events.Labelled(l.Model)
	}
	return now.Labels, nil
}

// checkServable returns an error if a version fails the checks that need no rows.
func (j *Judge) checkServable(ctx context.Context, model string, version int64) error {
	files, err := j.cfg.Tables.ReadAndVerify(ctx, j.cfg.Bucket, model, version)
	if err != nil {
		return err
	}
	mech, m, err := models.LoadAndCheckVersion(files, j.cfg.Isolator)
	if err != nil {
		return err
	}
	if m != nil {
		m.Close()
	}
	if v, why, _ := gate.Decide(tidemill.GateSpec{Mode: tidemill.GateOff}, gate.Facts{Mechanics: mech}); v.Decision == tidemill.Rejected {
		return tidemill.Invalid("version %d of model %s cannot serve: %s", "", version, model, why)
	}
	return nil
}
