package upgrade

import (
	"fmt"

	"github.com/tidemill/tidemill"
)

// RulesKey is the key in which the job files and statements of earlier releases state their edition.
const RulesKey = "rules"

// CheckRulesKey returns why a job file cannot have the given value of RulesKey, and what to do. Both are "" for the value that
// PreviousRelease wrote, which means the same as no key.
func CheckRulesKey(value int) (what, remedy string) {
	if edition(value) == of85f9f36 {
		return "", ""
	}
	return fmt.Sprintf("rules: %d is not supported, because all jobs now learn by one set of rules", value),
		"delete this key; the job then gets today's defaults, and submit --from keeps a model's weights"
}

// PredatesLabelDelay reports whether a job that learn has submitted comes from a release without label.delay. Those releases did not
// merge partitions either, and learn has never turned that off.
func PredatesLabelDelay(s *tidemill.Spec) bool {
	return s.Label.Delay.IsZero() && s.Train.Order == tidemill.OrderOff
}
