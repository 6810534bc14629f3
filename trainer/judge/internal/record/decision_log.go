package record

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"gocloud.dev/blob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// DecisionLog writes the decisions and champion records of a model. It belongs to one goroutine.
type DecisionLog struct {
	Bucket *blob.Bucket
	Model  string
	Member string // ID of this process
	Logger *slog.Logger
	// Decided and Crowned are called after a decision or a champion record is stored. Either may be nil.
	Decided func(tidemill.Decision)
	Crowned func(tidemill.Champion)
	// Last is the number of the last champion record or fence that this process wrote; 0 if there is none.
	Last int64
}

// Champions returns the model's chain of champion records.
func (l *DecisionLog) Champions() *snapshot.Chain {
	c, _ := registry.ChampionChain(l.Bucket, l.Model) // cannot fail, because the judge has validated the model's name
	return c
}

// Store writes the outcomes of one step of rule. baseline supplies the constant that serves after a withdrawal.
func (l *DecisionLog) Store(ctx context.Context, rule gate.Rule, outs []gate.Outcome, baseline *predict.ConstantBaseline) error {
	for _, o := range outs {
		if o.Decision.Decision == tidemill.Held {
			was, err := registry.ReadDecision(ctx, l.Bucket, l.Model, o.Decision.Version)
			if err == nil && was.Decision == tidemill.Held && was.Reason == o.Decision.Reason {
				continue // the same decision is already stored
			}
		}
		if err := l.storeDecision(ctx, rule, &o); err != nil {
			return err
		}
		if c := o.Champion; c != nil {
			if c.Kind == gate.KindWithdraw {
				c.Constant = l.BaselineForVersion(ctx, c.Version, baseline)
			}
			if err := l.appendChampion(ctx, c); err != nil {
				return err
			}
			if c.Kind == gate.KindWithdraw && !o.Routine {
				l.Logger.Warn("the serving version was withdrawn; the baseline serves instead", "version", c.Version, "why", c.Why)
			}
		}
		if l.Decided != nil {
			l.Decided(o.Decision)
		}
	}
	return nil
}

// storeDecision completes the decision of o and writes it.
func (l *DecisionLog) storeDecision(ctx context.Context, rule gate.Rule, o *gate.Outcome) (err error) {
	d := &o.Decision
	d.At, d.Evidence, d.Served = time.Now().UTC(), addServedLossToEvidence(rule, d.Evidence), gate.Served(rule)
	if o.State != nil {
		if d.Line, err = json.Marshal(o.State); err != nil {
			return err
		}
	}
	err = retry.Do(ctx, l.Logger, "store a decision", func() error {
		_, err := registry.WriteDecision(ctx, l.Bucket, *d)
		return err
	})
	if err != nil {
		return err
	}
	level := slog.LevelInfo
	if o.Routine {
		level = slog.LevelDebug
	}
	l.Logger.Log(ctx, level, "decided on a version", "version", d.Version, "decision", d.Decision, "by", d.By, "why", d.Reason)
	return nil
}

// BaselineForVersion returns the baseline's prediction in the shape of a withdrawn version, which may lack classes that were added later.
func (l *DecisionLog) BaselineForVersion(ctx context.Context, version int64, baseline *predict.ConstantBaseline) []float32 {
	values := baseline.Values()
	if len(values) == 1 {
		return values
	}
	var m *snapshot.VersionManifest
	err := retry.DoRead(ctx, l.Logger, "read a withdrawn version", func() (err error) {
		m, err = snapshot.ReadVersionManifest(ctx, l.Bucket, l.Model, version)
		return err
	})
	if err != nil || len(m.Spec.Label.Classes) == 0 || len(m.Spec.Label.Classes) >= len(values) {
		return values
	}
	values, total := values[:len(m.Spec.Label.Classes)], float32(0)
	for _, v := range values {
		total += v
	}
	for k := range values {
		values[k] /= total
	}
	return values
}

// addServedLossToEvidence adds the served loss since the previous decision to the evidence. A model's history is made of these entries.
func addServedLossToEvidence(rule gate.Rule, evidence []tidemill.Check) []tidemill.Check {
	l, some := rule.Tell()
	if !some {
		return evidence
	}
	served := gate.Served(rule)
	u := numtext.LossUnit{Regression: served != nil && served.Regression}
	return append(slices.Clip(evidence), tidemill.Check{
		Name: history.CheckServed, Status: gate.Passed,
		Detail: fmt.Sprintf("since the previous decision, the %s of served predictions was %s over %d rows; the baseline had %s", u.Mean(), numtext.Short(u.LossForDisplay(l.Loss)), l.Rows, numtext.Short(u.LossForDisplay(l.Constant))),
		Values: map[string]float64{"version": float64(l.Version), "rows": float64(l.Rows), "loss": l.Loss, "constant_loss": l.Constant},
	})
}

// appendChampion fills in the number and time of a champion record and appends it. The number is one more than that of
// this process's last record (DecisionLog.Last) and is never read from the store, so the append fails if another judge has
// written since.
func (l *DecisionLog) appendChampion(ctx context.Context, rec *tidemill.Champion) error {
	chain := l.Champions()
	rec.Seq, rec.At = l.Last+1, time.Now().UTC()
	err := retry.Do(ctx, l.Logger, "append a champion record", func() error { return registry.AppendChampion(ctx, chain, *rec) })
	if errors.Is(err, tidemill.ErrExists) {
		var was tidemill.Champion
		rerr := retry.DoRead(ctx, l.Logger, "read a champion record back", func() (err error) {
			was, err = registry.ReadChampion(ctx, chain, rec.Seq)
			return err
		})
		if rerr != nil || was.Version != rec.Version || !was.At.Equal(rec.At) {
			return fmt.Errorf("another judge has written a champion record of model %s: %w", l.Model, tidemill.ErrFenced)
		}
	} else if err != nil {
		return err
	}
	l.Last = rec.Seq
	if l.Crowned != nil {
		l.Crowned(*rec)
	}
	return nil
}

// Fence appends a fence record to the champion chain, so that an earlier judge can no longer publish. It writes nothing
// if this process wrote the last record. It returns the record of the serving version, or nil. If the last record is
// damaged, the new one restores it from the decisions.
func (l *DecisionLog) Fence(ctx context.Context) (*tidemill.Champion, error) {
	for chain := l.Champions(); ; {
		last, rec, err := registry.LastChampionRecord(ctx, chain)
		if err != nil && last == 0 || err == nil && last > 0 && last == l.Last {
			return rec, err
		}
		next := tidemill.Champion{Fence: last, Since: registry.FirstFenceAfterChampion(rec), Kind: registry.ChampionFence}
		if err != nil {
			l.Logger.Error("a champion record is damaged; the serving version is taken from the decisions", "err", err)
			version, byHand, derr := l.lastPublishedVersion(ctx, rec)
			if derr != nil {
				return nil, derr
			}
			if version != 0 {
				next = tidemill.Champion{Version: version, Anchor: version, Kind: gate.KindGate, Why: fmt.Sprintf("restored as the serving version, because its champion record is damaged: %v", err)}
				if byHand {
					next.Kind = gate.KindPromote
				}
				rec = &next
			}
		}
		next.Model, next.Seq, next.By, next.At = l.Model, last+1, l.Member, time.Now().UTC()
		err = registry.AppendChampion(ctx, chain, next)
		if err == nil {
			l.Last = last + 1
		}
		if !errors.Is(err, tidemill.ErrExists) {
			return rec, err
		}
	}
}

// lastPublishedVersion returns the most recently published version, according to the decisions made after the champion record
// rec. If none of them publishes a version, it returns the version of rec, or 0 if rec is nil. byHand is true if an
// operator chose the version.
func (l *DecisionLog) lastPublishedVersion(ctx context.Context, rec *tidemill.Champion) (version int64, byHand bool, err error) {
	var at time.Time
	if rec != nil {
		version, byHand, at = rec.Version, registry.IsOperatorChoice(rec), rec.At
	}
	numbers, err := registry.ListVersions(ctx, l.Bucket, l.Model)
	if err != nil {
		return 0, false, err
	}
	for _, n := range numbers {
		d, err := registry.ReadDecision(ctx, l.Bucket, l.Model, n)
		if err != nil && !retry.IsDataLoss(err) {
			return 0, false, err
		}
		if err == nil && d.Decision == tidemill.Published && d.At.After(at) {
			var state gate.LineState
			version, byHand, at = n, json.Unmarshal(d.Line, &state) == nil && state.ByHand, d.At
		}
	}
	return version, byHand, nil
}

// RemoveOldVersions removes the files of old versions, as the model's job does while it runs. keep is the job's serve.keep.
func (l *DecisionLog) RemoveOldVersions(ctx context.Context, keep int) {
	gone, err := registry.RetirableVersions(ctx, l.Bucket, l.Model, tidemill.KeepVersions, max(2, keep))
	err = errors.Join(err, registry.RetireVersions(ctx, l.Bucket, l.Model, gone, l.Member, time.Now()))
	err = errors.Join(err, registry.NewFileListCache(l.Bucket, l.Model).DeleteUnusedLayers(ctx))
	if err = errors.Join(err, registry.Compact(ctx, l.Bucket, l.Model, l.Member, time.Now())); err != nil && ctx.Err() == nil {
		l.Logger.Warn("cannot delete the files of old versions", "err", err)
	}
}

// Labels returns the labels of each version of a model, in alphabetical order.
func Labels(ctx context.Context, b *blob.Bucket, model string) (map[int64][]string, error) {
	c, err := registry.VersionLabelChain(b, model)
	if err != nil {
		return nil, err
	}
	rec, err := registry.ReadVersionLabels(ctx, c)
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
