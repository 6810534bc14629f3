package judge

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/progress"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
	"github.com/tidemill/tidemill/internal/quality/history"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/trainer/judge/gate"
)

// History returns a model's versions, served losses and changes of champion. For incremental fetching, it omits the
// versions with numbers ≤ after, except for the newest one, and the champion records with numbers ≤ since.
func (j *Judge) History(ctx context.Context, model string, after, since int64) (*history.Judged, error) {
	numbers, err := j.versionsAfter(ctx, model, after)
	if err != nil {
		return nil, err
	}
	records, first, err := j.championRecords(ctx, model, since)
	if err != nil {
		return nil, err
	}
	h := &history.Judged{Model: model, Versions: []history.Version{}, Served: []history.Served{}, Changes: nonRoutineChampionRecords(records, first)}
	if len(records) > 0 {
		h.Seq = records[len(records)-1].Seq
	}
	numbers = numbers[max(0, len(numbers)-history.MostVersions):]
	decided := map[int64]int64{} // for each version, the time from which its decisions are read, in Unix microseconds
	for i, n := range numbers {
		if n <= after && i < len(numbers)-1 { // the newest version is always read, because it supplies the label's description
			continue
		}
		m, err := snapshot.ReadVersionManifest(ctx, j.cfg.Bucket, model, n)
		if errors.Is(err, tidemill.ErrNotFound) {
			continue // the version's record has just been compacted
		}
		if err != nil {
			return nil, err
		}
		h.Versions = append(h.Versions, qualityPointOf(m))
		l := m.Spec.Label
		h.Label = history.Label{Column: l.Column, Type: progress.Kind(&m.Spec), Positive: evalmetrics.Positive(l)}
		decided[n] = 0
	}
	if len(h.Versions) > 0 {
		began := h.Versions[0].Made * 1000
		for _, c := range records { // include older versions that became champion after the first listed version was made
			if _, listed := decided[c.Version]; !listed && c.At.UnixMicro() >= began {
				decided[c.Version] = began
			}
		}
	}
	for n, from := range decided {
		all, err := registry.ReadDecisions(ctx, j.cfg.Bucket, model, n)
		if err != nil && !errors.Is(err, tidemill.ErrNotFound) {
			return nil, err
		}
		for i := range all {
			if all[i].At.UnixMicro() >= from {
				h.Served = append(h.Served, servedLossesOf(&all[i])...)
			}
		}
	}
	slices.SortFunc(h.Served, func(a, b history.Served) int { return cmp.Compare(a.At, b.At) })
	return h, nil
}

// qualityPointOf returns a version's entry in the history.
func qualityPointOf(m *snapshot.VersionManifest) history.Version {
	v := &m.Version
	out := history.Version{Number: v.Number, Examples: v.Examples, Made: v.Created.UnixMilli(), Watermark: v.Watermark, Outside: v.Outside()}
	if v.Ready != nil {
		topic := m.Spec.Stream.Topic
		out.Missed = max(0, v.Ready.Rows()-v.Cut.OfTopic(topic, topic, v.Origins).Rows())
	}
	return out
}

func servedLossesOf(d *tidemill.Decision) []history.Served {
	for _, c := range d.Evidence {
		v := c.Values
		if c.Name == history.CheckServed {
			return []history.Served{{At: d.At.UnixMicro(), Losses: history.Losses{Version: int64(v["version"]), Rows: int64(v["rows"]), Loss: v["loss"], Constant: v["constant_loss"]}}}
		}
	}
	return nil
}

// versionsAfter returns a model's version numbers from the given number on, and always includes the newest. If possible
// it probes consecutive numbers, because a listing visits every file of every version.
func (j *Judge) versionsAfter(ctx context.Context, model string, after int64) ([]int64, error) {
	if after > 0 {
		newer, err := registry.ConsecutiveVersionsAfter(ctx, j.cfg.Bucket, model, after-1)
		if err != nil || len(newer) > 0 {
			return newer, err
		}
	}
	return registry.ListVersions(ctx, j.cfg.Bucket, model)
}

// championRecordsSince reads consecutive champion records from the given number on, without searching for the last one.
// It returns none if the first record is gone, or too many follow it.
func championRecordsSince(ctx context.Context, c *snapshot.Chain, after int64) (out []tidemill.Champion, err error) {
	for n := after; n > 0 && len(out) <= history.MostChanges; n++ {
		rec, err := registry.ReadChampion(ctx, c, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound):
			return out, nil
		case errors.Is(err, tidemill.ErrCorrupt), err == nil && rec.Kind == registry.ChampionFence:
		case err != nil:
			return nil, err
		default:
			out = append(out, rec)
		}
	}
	return nil, nil // there are too many records, so the caller reads only the newest
}

// championRecords returns the newest champion records, oldest first. It goes back to the last record whose number is at
// most the given one. The result first is true if the model has no earlier record.
func (j *Judge) championRecords(ctx context.Context, model string, after int64) (out []tidemill.Champion, first bool, err error) {
	c, err := registry.ChampionChain(j.cfg.Bucket, model)
	if err != nil {
		return nil, false, err
	}
	if out, err := championRecordsSince(ctx, c, after); err != nil || len(out) > 0 {
		return out, false, err
	}
	n, _, err := c.Last(ctx)
	if err != nil {
		return nil, false, err
	}
	for n > 0 && len(out) < 2*history.MostChanges && (len(out) == 0 || out[len(out)-1].Seq > after) {
		rec, err := registry.ReadChampion(ctx, c, n)
		switch {
		case errors.Is(err, tidemill.ErrNotFound): // older records were deleted
			slices.Reverse(out)
			return out, false, nil
		case errors.Is(err, tidemill.ErrCorrupt):
			n--
		case err != nil:
			return nil, false, err
		case rec.Kind == registry.ChampionFence:
			n = snapshot.LastRecordBeforeFences(n, rec.Since)
		default:
			out = append(out, rec)
			n--
		}
	}
	slices.Reverse(out)
	return out, n == 0, nil
}

// nonRoutineChampionRecords returns the champion records other than those in which a version simply succeeds its predecessor.
func nonRoutineChampionRecords(records []tidemill.Champion, first bool) []history.Change {
	out := []history.Change{}
	for i, c := range records {
		if i == 0 && !first {
			continue
		}
		constant := len(c.Constant) > 0
		next := i == 0 && !constant
		if i > 0 {
			was := &records[i-1]
			next = !constant && len(was.Constant) == 0 && c.Version >= was.Version && c.Kind == registry.ChampionGate
			next = next || constant && len(was.Constant) > 0 // the baseline of a forecast gets a record for each version
		}
		if next || gate.ContinuesRival(&c) {
			continue
		}
		t := history.Change{Seq: c.Seq, At: c.At.UnixMilli(), Version: c.Version, By: c.By, Why: c.Why}
		if constant {
			t.Version = 0
		}
		out = append(out, t)
	}
	return out
}
