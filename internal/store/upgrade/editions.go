package upgrade

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// An edition is the member "rules" of an old record. A record without that member has edition 0.
type edition int

// Each edition has the name of the release that introduced it.
const (
	ofFa0ba31 edition = iota + 1
	ofAbc007f
	of32a3f23
	of0303431
	of9552c59
	ofD24762f
	of85f9f36
)

// former returns what the state of an edition means.
func (e edition) former() tidemill.Former {
	return tidemill.Former{
		ZeroStart:       e < ofFa0ba31,
		EmptyIsCategory: e < ofFa0ba31,

		NoTrees:    e < ofAbc007f,
		RawAccents: e < ofAbc007f,

		LagByPosition:   e < of32a3f23,
		LooseModelFiles: e < of32a3f23,

		NoQuantiles:         e < of0303431,
		EmptyIsText:         e < of0303431,
		NoLocalTimes:        e < of0303431,
		VisibleTies:         e < of0303431,
		VisibleLabelSources: e < of0303431,
		OnlyLaterRepeats:    e < of0303431,

		NoGroupIntervals:  e < of9552c59,
		NoSecondAverages:  e < of9552c59,
		NoNearbyWeeks:     e < of9552c59,
		OneSeriesScale:    e < of9552c59,
		WholeTensorBlocks: e < of9552c59,
		InexactDelay:      e < of9552c59,
		RetainByCount:     e < of9552c59,

		NoNearSteps:      e < ofD24762f,
		BasketsInHistory: e < ofD24762f,
		ListsAsSets:      e < ofD24762f,

		NoLaggedAverages: e < of85f9f36,
		CutTracebacks:    e < of85f9f36,

		UTCDates:      true,
		DaysAsSeconds: true,
	}
}

// anomalyState returns the value of tidemill.Former.AnomalyState for a detector of an edition.
func (e edition) anomalyState() int {
	return map[edition]int{of0303431: 1, of9552c59: 2, ofD24762f: 3}[e]
}

// oldSpec holds the members of an old spec that today's lacks. The member "reads" of a pipe's record has the same shape.
type oldSpec struct {
	Rules  edition   `json:"rules"`
	Stream oldStream `json:"stream"`
}

type oldStream struct {
	Kafka oldKafka `json:"kafka"`
	Pipes []struct {
		Rules edition  `json:"rules"`
		Kafka oldKafka `json:"kafka"`
	} `json:"pipes"`
}

type oldKafka struct {
	Rules edition `json:"rules"`
}

// apply completes s, which was decoded from the same record as old.
func (old *oldSpec) apply(s *tidemill.Spec) {
	s.Former = old.Rules.former()
	s.Former.RoundedSums = slices.ContainsFunc(s.Columns, func(w tidemill.MemorySpec) bool {
		namesIt := func(m tidemill.MemorySpec) bool {
			return strings.Contains(strings.ToLower(m.Expr), strings.ToLower(w.Name))
		}
		return w.Sum+w.Mean != "" && slices.ContainsFunc(s.Columns, namesIt)
	})
	if task.ValueCounts.In(s) {
		s.Former.AnomalyState = old.Rules.anomalyState()
	}
	if old.Rules < of32a3f23 { // partitions were never merged
		s.Train.Order = cmp.Or(s.Train.Order, tidemill.OrderOff)
	}
	old.Stream.apply(&s.Stream)
}

func (old *oldStream) apply(s *tidemill.StreamSpec) {
	old.Kafka.apply(s.Kafka)
	for i, p := range old.Pipes[:min(len(old.Pipes), len(s.Pipes))] {
		s.Pipes[i].Former = p.Rules.formerOfPipe()
		p.Kafka.apply(s.Pipes[i].Kafka)
	}
}

func (old oldKafka) apply(k *tidemill.KafkaSpec) {
	if k != nil && cmp.Or(k.Format, tidemill.KafkaArrow) != tidemill.KafkaArrow { // a spec for Arrow never had an edition
		k.PlainRecords = old.Rules < of0303431
	}
}
