package judge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/follow"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/record"
)

// VersionStatus is a version with the last decision on it.
type VersionStatus struct {
	tidemill.Version
	Decision string `json:"decision"` // the last decision; "held" while the version is under test
	// Provisional and Withdrawn are copied from the last decision.
	Provisional bool `json:"provisional,omitempty"`
	Withdrawn   bool `json:"withdrawn,omitempty"`
	// RolledBack is set for a published version if an earlier one serves after a rollback.
	RolledBack bool `json:"rolled_back,omitempty"`
	// Waits describes the missing evidence while the version is under test.
	Waits string `json:"waits,omitempty"`
	// Constant is the constant baseline that serves instead of this withdrawn version, with one value per output.
	Constant []float32        `json:"constant,omitempty"`
	Reason   string           `json:"reason"`
	By       string           `json:"by,omitempty"`
	Evidence []tidemill.Check `json:"evidence,omitempty"`
	Serves   bool             `json:"serves"`
	Labels   []string         `json:"labels,omitempty"` // the version's labels, in alphabetical order
	// Recent is the quality of an imported or labelled version on the newest rows, whether or not it serves.
	Recent *wire.Quality `json:"recent,omitempty"`
	// Served is the model's served loss. It is set on the serving version, or on the newest version if none serves.
	Served *tidemill.ServedLoss `json:"served,omitempty"`
}

// DecisionText returns the version's standing in a few words.
func (s *VersionStatus) DecisionText() string {
	switch {
	case s.Withdrawn:
		return "withdrawn"
	case s.RolledBack:
		return "rolled back"
	case s.Provisional:
		return s.Decision + ", provisional"
	}
	return s.Decision
}

// Explanation holds the decisions that explain why a version does or does not serve.
type Explanation struct {
	VersionStatus
	Decisions []tidemill.Decision `json:"decisions"`
	// Choice records how the columns were used, if the job listed no features.
	Choice   *tidemill.Choice   `json:"choice,omitempty"`
	Champion *tidemill.Champion `json:"champion,omitempty"` // the champion record that made the version serve
	// Spec is the spec of the job that made the version; nil if the version's files are gone.
	Spec *tidemill.Spec `json:"-"`
}

// Versions lists a model's versions, oldest first.
func (j *Judge) Versions(ctx context.Context, model string, evidence bool) ([]VersionStatus, error) {
	return j.Newest(ctx, model, 0, evidence)
}

// Newest lists the newest versions of a model, at most n of them, oldest first. With n = 0 it lists all, including those whose
// records were compacted.
func (j *Judge) Newest(ctx context.Context, model string, n int, evidence bool) ([]VersionStatus, error) {
	numbers, err := registry.ListVersions(ctx, j.cfg.Bucket, model)
	if err != nil {
		return nil, err
	}
	var out []VersionStatus
	if n > 0 && len(numbers) >= n {
		numbers = numbers[len(numbers)-n:]
	} else {
		past, err := registry.ReadVersionSummaries(ctx, j.cfg.Bucket, model)
		if err != nil {
			return nil, err
		}
		if n > 0 {
			past = past[max(0, len(past)-(n-len(numbers))):]
		}
		for _, p := range past {
			if len(numbers) == 0 || p.Number < numbers[0] || !slices.Contains(numbers, p.Number) {
				out = append(out, statusFromSummary(p))
			}
		}
	}
	now, err := j.versionStatuses(ctx, model, numbers, evidence, true)
	out = append(out, now...)
	if err == nil && len(out) == 0 {
		err = fmt.Errorf("model %q has no version: %w", model, tidemill.ErrNotFound)
	}
	slices.SortFunc(out, func(a, b VersionStatus) int { return cmp.Compare(a.Number, b.Number) })
	return out, err
}

func statusFromSummary(p registry.VersionSummary) VersionStatus {
	return VersionStatus{Version: p.Version, Decision: p.Decision, Withdrawn: p.Withdrawn, Reason: p.Reason, By: p.By}
}

// versionStatuses returns the status of the given versions. newest is true if the last of them is the model's newest.
func (j *Judge) versionStatuses(ctx context.Context, model string, numbers []int64, evidence, newest bool) ([]VersionStatus, error) {
	b := j.cfg.Bucket
	champs, err := registry.ChampionChain(b, model)
	if err != nil {
		return nil, err
	}
	last, serves, err := registry.LastChampionRecord(ctx, champs)
	if err != nil && last == 0 {
		return nil, err
	}
	names, err := record.Labels(ctx, b, model)
	if err != nil {
		return nil, err
	}
	// errors are ignored, because the stored part of the status does not need the lease
	judging, _ := jobrecord.ReadJudgeLeaseState(ctx, j.cfg.Sessions, model)
	var out []VersionStatus
	for _, n := range numbers {
		v, err := registry.ReadVersionMetadata(ctx, b, model, n)
		if err != nil {
			return nil, err
		}
		s := VersionStatus{Version: v, Decision: tidemill.Held, Reason: "under test", Serves: serves != nil && serves.Version == n, Labels: names[n]}
		if s.Serves && len(serves.Constant) > 0 {
			s.Serves, s.Constant = false, serves.Constant
		}
		switch d, err := registry.ReadDecision(ctx, b, model, n); {
		case err == nil:
			s.Decision, s.Reason, s.By, s.Provisional, s.Withdrawn = d.Decision, d.Reason, d.By, d.Provisional, d.Withdrawn
			s.RolledBack = d.Decision == tidemill.Published && serves != nil && serves.Kind == gate.KindRollback && serves.Version < n
			if evidence {
				s.Evidence = d.Evidence
			}
		case !errors.Is(err, tidemill.ErrNotFound):
			return nil, err
		case judging != nil:
			s.Waits = judging.Waits[n]
		}
		if judging != nil {
			s.addLiveQuality(judging)
		}
		out = append(out, s)
	}
	at := slices.IndexFunc(out, func(s VersionStatus) bool { return s.Serves })
	if newest && (serves == nil || len(serves.Constant) > 0) {
		at = len(out) - 1
	}
	if at < 0 {
		return out, nil
	}
	if judging != nil {
		out[at].Served = judging.Served
	}
	served, err := registry.ReadServedLoss(ctx, b, model, serves, registry.TimedLoss{Loss: out[at].Served})
	out[at].Served = served.Loss
	if s := out[at].Served; s != nil && s.Name == "" { // earlier releases did not store these fields
		if m, err := snapshot.ReadVersionManifest(ctx, b, model, out[at].Number); err == nil && !m.Version.Outside() {
			s.Regression, s.Name = engine.ShowsRMSE(&m.Spec), engine.OtherLossName(&m.Spec)
		}
	}
	return out, err
}

// addLiveQuality adds the judge's current measurements to the status of an imported or labelled version.
func (s *VersionStatus) addLiveQuality(judging *wire.JudgeStatus) {
	for _, c := range judging.Contenders {
		if c.Followed() && c.Version == s.Number {
			s.Recent = c.Recent
		}
	}
	waits := judging.Waits[s.Number]
	if judging.Pending == s.Number {
		waits = judging.Lacks
	}
	if waits != "" && s.Imported() && s.Decision == tidemill.Held { // the judge's current reason is newer than the stored decision
		s.Reason, s.Waits = "under test", waits
	}
}

// Explain returns the status and all decisions of a version. Version 0 means the champion.
func (j *Judge) Explain(ctx context.Context, model string, version int64) (Explanation, error) {
	b := j.cfg.Bucket
	numbers, err := registry.ListVersions(ctx, b, model)
	if err != nil {
		return Explanation{}, err
	}
	if version == 0 {
		champs, err := registry.ChampionChain(b, model)
		if err != nil {
			return Explanation{}, err
		}
		last, c, err := registry.LastChampionRecord(ctx, champs)
		if err != nil && last == 0 {
			return Explanation{}, err
		}
		if c == nil || len(c.Constant) > 0 {
			if len(numbers) == 0 {
				return Explanation{}, fmt.Errorf("model %q has no version: %w", model, tidemill.ErrNotFound)
			}
			return Explanation{}, fmt.Errorf("model %q has no published version yet: %w", model, tidemill.ErrNotFound)
		}
		version = c.Version
	}
	if !slices.Contains(numbers, version) {
		past, err := registry.ReadVersionSummaries(ctx, b, model)
		if err != nil {
			return Explanation{}, err
		}
		for _, p := range past {
			if p.Number == version {
				return Explanation{VersionStatus: statusFromSummary(p)}, nil
			}
		}
		if len(numbers) == 0 {
			return Explanation{}, fmt.Errorf("model %q has no version: %w", model, tidemill.ErrNotFound)
		}
		return Explanation{}, fmt.Errorf("model %q has no version %d; it has %d to %d: %w", model, version, numbers[0], numbers[len(numbers)-1], tidemill.ErrNotFound)
	}
	all, err := j.versionStatuses(ctx, model, []int64{version}, true, version == numbers[len(numbers)-1])
	if err != nil {
		return Explanation{}, err
	}
	e := Explanation{VersionStatus: all[0]}
	if e.Decisions, err = registry.ReadDecisions(ctx, b, model, version); err != nil {
		return e, err
	}
	for i := range e.Decisions {
		e.Decisions[i].Line, e.Decisions[i].Served = nil, nil // only the judge needs these fields
	}
	if e.Champion, err = registry.LastPromotion(ctx, b, model, version); err != nil {
		return e, err
	}
	if a, err := j.readJobRecord(ctx, e.Job); err == nil && a.Lineage == e.Lineage {
		e.Choice = a.Spec.Choice
	}
	if m, err := snapshot.ReadVersionManifest(ctx, b, model, version); err == nil {
		e.Spec = j.versionSpecWithPipes(ctx, m)
		j.applyTopicSwitch(ctx, &e)
	} else if !retry.IsDataLoss(err) {
		return e, err
	}
	return e, nil
}

// applyTopicSwitch gives e.Spec the topic from which replicas compute the version's windows, if its job has switched topics since.
// The version's origins then name the topic that its cut refers to.
func (j *Judge) applyTopicSwitch(ctx context.Context, e *Explanation) {
	a, err := j.readJobRecord(ctx, e.Model)
	if err != nil {
		return
	}
	now := follow.AfterSwitch(e.Spec, &a.Spec)
	if now == e.Spec {
		return
	}
	trained := tidemill.Assignment{Spec: *e.Spec, Origins: e.Origins}
	e.Spec, e.Origins = now, nil
	for p := range e.Cut {
		e.Origins = append(e.Origins, trained.Origin(p))
	}
}

// versionSpecWithPipes returns a version's spec with the pipes that its replicas follow.
func (j *Judge) versionSpecWithPipes(ctx context.Context, m *snapshot.VersionManifest) *tidemill.Spec {
	if j.cfg.WithPipes == nil || !m.Spec.Remembers() || len(m.Spec.Stream.Pipes) > 0 || m.Spec.Stream.Kafka != nil {
		return &m.Spec
	}
	l, err := follow.Open(ctx, j.cfg.Source, &m.Spec)
	if err != nil {
		return &m.Spec
	}
	l.Topic.Close()
	return j.cfg.WithPipes(ctx, &m.Spec, l.Info.Schema)
}

// readJobRecord reads a job's record.
func (j *Judge) readJobRecord(ctx context.Context, job string) (tidemill.Assignment, error) {
	return jobrecord.Read(ctx, j.cfg.Records, job)
}

// The names of the operations that change what serves, in the audit log and on the command line.
const (
	VerbPromote  = "promote"
	VerbRollback = "rollback"
	VerbLabel    = "label"
)
