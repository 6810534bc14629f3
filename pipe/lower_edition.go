package pipe

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/expr"
	"github.com/tidemill/tidemill/internal/input/lookup"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/job/sql"
	"github.com/tidemill/tidemill/internal/rules/edition"
	"github.com/tidemill/tidemill/internal/store/jobrecord"
)

// lowerEditionForCluster lowers the pipe's edition of the rules to the newest one that all members know. Members without
// edition.PipeEditions run no new pipe, so an edition below that would only make the pipe's windows worse.
func (s *submission) lowerEditionForCluster(ctx context.Context) (err error) {
	if s.oldest, err = jobrecord.FindOldestRelease(ctx, s.pipes.cfg.Sessions); err != nil {
		return err
	}
	if s.oldest.LacksCapability(edition.PipeEditions) {
		s.oldest.Rules = edition.PipeEditions.Since()
	}
	if !edition.PipeEditions.In(s.doc.Spec.Rules) { // the pipe of a model with an earlier edition
		s.doc.Spec.Rules = edition.PipeEditions.Since()
	}
	return nil
}

// noteLoweredEdition adds a note if a new pipe has a lowered edition. A pipe that continues an earlier one keeps that pipe's
// edition, and is refused if a member does not know it.
func (s *submission) noteLoweredEdition() error {
	rules, older := s.rec.Reads.Rules, strings.Join(s.oldest.Members, ", ")
	lacks := func(at, what string, c edition.Capability) error {
		what = fmt.Sprintf("%s rules: %d, and the pipe has rules: %d", what, c.Since(), rules)
		if s.oldest.LacksCapability(c) {
			return s.stmt.ErrorAt(at, what+", because older programs run on "+older, "upgrade these nodes first")
		}
		return s.stmt.ErrorAt(at, what, "fill a new topic, without the option rules")
	}
	switch {
	case !s.oldest.KnowsEdition(rules):
		return tidemill.Invalid("pipe %s has rules: %d, which the older programs on %s do not know", "upgrade these nodes first, or fill another topic", s.rec.Name, rules, older)
	case s.rec.Qualify != "" && !edition.Anomalies.In(rules):
		return lacks(sql.AtQualify, "QUALIFY needs", edition.Anomalies)
	case !edition.LogFunctions.In(rules) && expr.CallsLogFunction(s.rec.SQL): // the expressions were checked before the pipe got this edition
		return s.stmt.ErrorAt(sql.AtName, fmt.Sprintf("regular expressions and LOG_TEMPLATE need rules: %d, and the pipe continues one with rules: %d", edition.LogFunctions.Since(), rules),
			"give the pipe another name, or fill a new topic")
	case s.oldest.LacksCapability(edition.WindowExpressions) && windowed.HasDerivedInputs(s.spec, s.info.Schema):
		return s.stmt.ErrorAt(sql.AtName, "an expression reads a window, which the older programs on "+older+" cannot compute", "upgrade these nodes first")
	case s.rec.Reads.needsTableJoins() && !edition.TableJoins.In(rules):
		return lacks(sql.AtName, "joins, NOT EXISTS and intervals that omit the row's time need", edition.TableJoins)
	case slices.ContainsFunc(s.rec.Reads.Lookups, lookup.NeedsTableKinds) && !edition.TableKinds.In(rules):
		return lacks(sql.AtName, "joined rows that end, subqueries without a time or a key, and the time since a row need", edition.TableKinds)
	case !s.continues && !s.doc.Says("rules") && !s.oldest.KnowsEdition(tidemill.RulesNow):
		s.notes = append(s.notes, fmt.Sprintf("the pipe gets rules: %d instead of %d, because older programs run on %s", rules, tidemill.RulesNow, older))
	}
	if r := &s.rec.Reads; r.Labels != nil && r.Time.Zone != "" && !edition.LocalTimes.In(rules) {
		s.notes = append(s.notes, fmt.Sprintf("with rules: %d the label join reads local times as UTC, whatever time.zone says", rules))
	}
	return nil
}
