package upgrade

import "github.com/tidemill/tidemill"

// Savepoint is the name of the savepoint that keeps a job's state from before its conversion.
const Savepoint = "before-upgrade"

// Converted returns the spec with which a job trains on. It shares its slices and maps with s.
func Converted(s *tidemill.Spec) *tidemill.Spec {
	to := *s
	to.Former, to.Stream.Kafka = ForTraining(s), KafkaForTraining(s.Stream.Kafka)
	return &to
}

// ConvertedWithStoredWindows is Converted for a job whose windows cannot be computed again. It keeps what their pages mean, unless they
// hold a row's own label: a window that is incomplete for a while does less harm.
func ConvertedWithStoredWindows(s *tidemill.Spec) *tidemill.Spec {
	to, was := *s, s.Former
	to.Former = ForTraining(s)
	f := &to.Former
	f.EmptyIsText, f.NoLocalTimes, f.CutTracebacks = was.EmptyIsText, was.NoLocalTimes, was.CutTracebacks
	f.InexactDelay, f.LagByPosition = was.InexactDelay, was.LagByPosition
	return &to
}
