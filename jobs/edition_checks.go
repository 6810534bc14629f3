package jobs

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// A job's edition of the rules decides the formats of its snapshots and versions. While a cluster is being upgraded,
// new jobs get the newest edition that every node supports, so every node can read their files.

// lowerEditionForCluster lowers the job's edition of the learning rules (Spec.Rules) to the newest one that all cluster members
// support. It does not affect warm starts, or jobs whose file names an edition.
func (j *pendingJob) lowerEditionForCluster(ctx context.Context) (err error) {
	if j.oldest, err = jobrecord.FindOldestRelease(ctx, j.svc.cfg.Sessions); err != nil {
		return err
	}
	if !j.doc.Spec.Label.Delay.IsZero() && j.oldest.LacksCapability(edition.LabelDelay) {
		return j.errUnsupportedSpecKey("label.delay")
	}
	if j.from.Name != "" {
		return nil
	}
	was := j.doc.Spec.Rules
	if j.doc.Within(j.oldest.Rules, j.oldest.Members) {
		j.addUserNote(fmt.Sprintf("the job gets rules: %d instead of %d, because older programs run on %s; submit it again after their upgrade to get the newer rules",
			j.doc.Spec.Rules, was, strings.Join(j.oldest.Members, ", ")))
	}
	return nil
}

// inheritSnapshotEdition gives a warm-started job the edition of its snapshot, unless its file names one. It runs before any
// step that infers a setting, because inference depends on the edition.
func (j *pendingJob) inheritSnapshotEdition(context.Context) error {
	if j.origin != nil {
		j.doc.By(j.origin.Spec.Rules)
	}
	return nil
}

// extractsWeekOrMonth reports whether a feature extracts the week or the month from a time. Members without
// edition.InferredKeys do not support these parts.
func extractsWeekOrMonth(f tidemill.FeatureSpec) bool {
	return f.Part == tidemill.PartWeek || f.Part == tidemill.PartMonth
}

// specKeyNeedingNewerEdition returns a job-file key that s uses and that members without edition.InferredKeys would
// reject or ignore, or "". It checks only the keys that inference can set without the job file naming them.
func specKeyNeedingNewerEdition(s *tidemill.Spec) string {
	if s.Label.Offset != 0 {
		return "label.offset"
	}
	for i, f := range s.Features {
		switch {
		case extractsWeekOrMonth(f):
			return fmt.Sprintf("features[%d].part", i)
		case f.MultiHot != nil && f.MultiHot.Words:
			return fmt.Sprintf("features[%d].multi_hot.words", i)
		}
	}
	return ""
}

// findRankingKeyInSpec returns a job-file key for ranking models that s uses, or "". Members without
// edition.RankingKeys would ignore such keys.
func findRankingKeyInSpec(s *tidemill.Spec) string {
	if i := feature.FirstAttentionFeature(s); i >= 0 {
		return fmt.Sprintf("features[%d].multi_hot.attend", i)
	}
	for i := range s.Columns {
		if s.Columns[i].Recent != "" {
			return fmt.Sprintf("columns[%d].recent", i)
		}
	}
	for i, f := range s.Features {
		switch {
		case f.IDs != "":
			return fmt.Sprintf("features[%d].ids", i)
		case f.Length != 0:
			return fmt.Sprintf("features[%d].length", i)
		}
	}
	return ""
}

// errUnsupportedSpecKey returns the error for a job key that the oldest members do not support.
func (j *pendingJob) errUnsupportedSpecKey(key string) error {
	return &tidemill.InputError{
		Place:  j.doc.Place(key),
		What:   fmt.Sprintf("the job needs %s, which the older programs on %s do not know", key, strings.Join(j.oldest.Members, ", ")),
		Remedy: "upgrade these nodes first",
	}
}

// checkEditionSupported rejects a job if some member does not support its edition of the rules or one of its keys.
func (j *pendingJob) checkEditionSupported(context.Context) error {
	if key := specKeyNeedingNewerEdition(j.doc.Spec); key != "" && j.oldest.LacksCapability(edition.InferredKeys) {
		return j.errUnsupportedSpecKey(key)
	}
	if key := findRankingKeyInSpec(j.doc.Spec); key != "" && j.oldest.LacksCapability(edition.RankingKeys) {
		return j.errUnsupportedSpecKey(key)
	}
	if j.oldest.LacksCapability(edition.WindowExpressions) && windowed.HasDerivedInputs(j.doc.Spec, j.info.Schema) {
		return &tidemill.InputError{
			Place:  j.doc.Place("columns"),
			What:   fmt.Sprintf("an expression reads another column of the job, which the older programs on %s cannot compute", strings.Join(j.oldest.Members, ", ")),
			Remedy: "upgrade these nodes first",
		}
	}
	if rules := j.doc.Spec.Rules; !j.oldest.KnowsEdition(rules) {
		return &tidemill.InputError{
			Place:  j.doc.Place("rules"),
			What:   fmt.Sprintf("the job has rules: %d, and the older programs on %s could not read its snapshots and versions", rules, strings.Join(j.oldest.Members, ", ")),
			Remedy: fmt.Sprintf("upgrade these nodes first, or write rules: %d", j.oldest.Rules),
		}
	}
	return nil
}
