package upgrade

import "github.com/tidemill/tidemill"

// Savepoint is the name of the savepoint that keeps a job's state from before its conversion.
const Savepoint = "before-upgrade"

// Conversions returns the specs with which a job may train on, best first. They share their slices and maps with s.
//
// The second keeps what the pages of windows mean, for a job whose topic lacks the rows to compute them again. The third keeps all
// that the first would clear. No spec lets a window hold a row's own label: one that is incomplete for a while does less harm.
func Conversions(s *tidemill.Spec) []tidemill.Spec {
	was := s.Former
	best, storedWindows, least := *s, *s, *s
	best.Former, best.Stream.Kafka = ForTraining(s), KafkaForTraining(s.Stream.Kafka)

	storedWindows.Former = best.Former
	f := &storedWindows.Former
	f.EmptyIsText, f.CutTracebacks, f.OnlyLaterRepeats = was.EmptyIsText, was.CutTracebacks, was.OnlyLaterRepeats
	f.InexactDelay, f.LagByPosition, f.RoundedSums = was.InexactDelay, was.LagByPosition, was.RoundedSums

	least.Former.VisibleTies, least.Former.VisibleLabelSources = false, false
	return []tidemill.Spec{best, storedWindows, least}
}
