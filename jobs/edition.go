package jobs

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/feature"
	"github.com/tidemill/tidemill/internal/jobrecord"
)

// A job's edition of the rules decides the formats of its snapshots and versions. While a cluster is being upgraded, new jobs get the newest
// edition that every node knows, so no node meets files that it cannot read.

// lowerRules gives a job that starts from nothing and names no rules those of the oldest member.
func (j *newJob) lowerRules(ctx context.Context) (err error) {
	if j.oldest, err = jobrecord.OldestMembers(ctx, j.svc.cfg.Sessions); err != nil {
		return err
	}
	if !j.doc.Spec.Label.Delay.IsZero() && j.oldest.Rules < tidemill.RulesLanes { // lower rules would not have the key
		return j.unknownKey("label.delay")
	}
	if j.from.Name != "" {
		return nil
	}
	was := j.doc.Spec.Rules
	if j.doc.Within(j.oldest.Rules); j.doc.Spec.Rules != was {
		j.note(fmt.Sprintf("the job gets rules: %d instead of %d, because older programs run on %s; submit it again after their upgrade to get the newer rules",
			j.doc.Spec.Rules, was, strings.Join(j.oldest.Members, ", ")))
	}
	return nil
}

// newerPart reports whether a feature is a part of a time that programs before tidemill.RulesTrees do not know.
func newerPart(f tidemill.FeatureSpec) bool {
	return f.Part == tidemill.PartWeek || f.Part == tidemill.PartMonth
}

// newerKey returns a key that those programs would refuse or ignore, of the keys that a job can get without its file naming them; else "".
func newerKey(s *tidemill.Spec) string {
	if s.Label.Offset != 0 {
		return "label.offset"
	}
	for i, f := range s.Features {
		switch {
		case newerPart(f):
			return fmt.Sprintf("features[%d].part", i)
		case f.MultiHot != nil && f.MultiHot.Words:
			return fmt.Sprintf("features[%d].multi_hot.words", i)
		}
	}
	return ""
}

// rankingKey returns a key of ranking models, which programs before tidemill.RulesLanes would ignore; else "".
func rankingKey(s *tidemill.Spec) string {
	if i := feature.Attends(s); i >= 0 {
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

// unknownKey is the error for a key that the oldest members do not know.
func (j *newJob) unknownKey(key string) error {
	return &tidemill.InputError{
		Place:  j.doc.Place(key),
		What:   fmt.Sprintf("the job needs %s, which the older programs on %s do not know", key, strings.Join(j.oldest.Members, ", ")),
		Remedy: "upgrade these nodes first",
	}
}

// checkRules refuses a job whose rules or keys some member does not know.
func (j *newJob) checkRules(context.Context) error {
	if len(j.oldest.Members) == 0 {
		return nil
	}
	if key := newerKey(j.doc.Spec); key != "" && j.oldest.Rules < tidemill.RulesTrees {
		return j.unknownKey(key)
	}
	if key := rankingKey(j.doc.Spec); key != "" && j.oldest.Rules < tidemill.RulesLanes {
		return j.unknownKey(key)
	}
	if rules := j.doc.Spec.Rules; rules > j.oldest.Rules {
		return &tidemill.InputError{
			Place:  j.doc.Place("rules"),
			What:   fmt.Sprintf("the job has rules: %d, and the older programs on %s could not read its snapshots and versions", rules, strings.Join(j.oldest.Members, ", ")),
			Remedy: fmt.Sprintf("upgrade these nodes first, or write rules: %d", j.oldest.Rules),
		}
	}
	return nil
}
