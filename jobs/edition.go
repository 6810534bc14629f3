package jobs

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/jobrecord"
)

// A job's edition of the rules decides the formats of its snapshots and versions. While a cluster is being upgraded, new jobs get the newest
// edition that every node knows, so no node meets files that it cannot read.

// lowerRules gives a job that starts from nothing and names no rules those of the oldest member.
func (j *newJob) lowerRules(ctx context.Context) (err error) {
	if j.oldest, err = jobrecord.OldestMembers(ctx, j.svc.cfg.Sessions); err != nil || j.from.Name != "" {
		return err
	}
	was := j.doc.Spec.Rules
	if j.doc.Within(j.oldest.Rules); j.doc.Spec.Rules != was {
		j.note(fmt.Sprintf("the job gets rules: %d instead of %d, because older programs run on %s; submit it again after their upgrade to get the newer rules",
			j.doc.Spec.Rules, was, strings.Join(j.oldest.Members, ", ")))
	}
	return nil
}

// checkRules refuses a job whose rules some member does not know.
func (j *newJob) checkRules(context.Context) error {
	if rules := j.doc.Spec.Rules; rules > j.oldest.Rules && len(j.oldest.Members) > 0 {
		return &tidemill.InputError{
			Place:  j.doc.Place("rules"),
			What:   fmt.Sprintf("the job has rules: %d, and the older programs on %s could not read its snapshots and versions", rules, strings.Join(j.oldest.Members, ", ")),
			Remedy: fmt.Sprintf("upgrade these nodes first, or write rules: %d", j.oldest.Rules),
		}
	}
	return nil
}
