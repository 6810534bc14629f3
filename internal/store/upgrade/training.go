package upgrade

import (
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// ForTraining returns the former meanings that stay when training goes on from the state of s, by a conversion or a warm start.
// Without them the warm start would be refused, or the trained state would be lost or misread. It converts or recomputes what the
// other fields describe.
func ForTraining(s *tidemill.Spec) tidemill.Former {
	was, kind := s.Former, s.Architecture.Kind
	kept := tidemill.Former{
		AnomalyState:  was.AnomalyState,
		RetainByCount: was.RetainByCount,
		// The weights already hold the baseline and the label's unit. Auto and graphs never read this field.
		ZeroStart: was.ZeroStart && kind != tidemill.Auto && kind != tidemill.Graph,
		// A learned vocabulary holds the ids of the raw texts, and would never admit their composed forms.
		RawAccents: was.RawAccents && slices.ContainsFunc(s.Features, learnsVocabulary),
		// The graph has learned what each position of a list means.
		ListsAsSets: was.ListsAsSets && kind == tidemill.Graph && slices.ContainsFunc(s.Features, isList),
		// Today's rules may refuse the file, or give it other inputs than those whose scores were learned.
		LooseModelFiles: was.LooseModelFiles && len(s.Files) > 0,
		// Kafka records and pipes go on reading a time without an offset as UTC, so requests must too.
		NoLocalTimes: was.NoLocalTimes && s.Time.Zone != "" && (s.Stream.Kafka != nil || len(s.Stream.Pipes) > 0),
		// Weekdays, the steps of series and the tiles of windows would move. Without a zone both meanings are the same.
		UTCDates: was.UTCDates && s.Time.Zone != "",
		// Only the rows show whether the numbers are dates. A submit reads them, and then clears this field.
		DaysAsSeconds: was.DaysAsSeconds && (s.Time.Column != "" || slices.ContainsFunc(s.Features, readsTime)),
	}
	if was.OneSeriesScale && task.SimpleForecasts.In(s) {
		// The learner has other inputs and another unit. The other two parts need each series' scale.
		kept.OneSeriesScale, kept.NoNearSteps, kept.NoGroupIntervals = true, was.NoNearSteps, was.NoGroupIntervals
	}
	return kept
}

func learnsVocabulary(f tidemill.FeatureSpec) bool {
	return f.Vocabulary != nil && len(f.Vocabulary.Values) == 0
}

func isList(f tidemill.FeatureSpec) bool { return f.MultiHot != nil }

func readsTime(f tidemill.FeatureSpec) bool { return f.Part != "" }
