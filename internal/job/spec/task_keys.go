package spec

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// taskKeys has the rules for the keys that depend on a job's task.
type taskKeys struct {
	// defaults fills in the defaults of the task's own section.
	defaults func(*tidemill.Spec)
	// check checks the keys that choose the model. withTopic is false while a submit may still infer some of them.
	check func(c *checker, withTopic bool)
	// omitImplied returns the spec without the settings that follow from the task, which a job file leaves out.
	omitImplied func(*tidemill.Spec) *tidemill.Spec
}

// keysOfTask returns the rules for the task of s.
func keysOfTask(s *tidemill.Spec) taskKeys {
	keys := taskKeys{
		defaults:    func(*tidemill.Spec) {},
		check:       func(c *checker, _ bool) { c.checkArchitecture() },
		omitImplied: func(s *tidemill.Spec) *tidemill.Spec { return s },
	}
	switch task.Of(s) {
	case task.Forecast:
		keys.defaults = seriesDefaults
	case task.Anomalies:
		keys = taskKeys{anomalyDefaults, (*checker).checkAnomalies, withoutImpliedAnomalyKeys}
	case task.Recommend:
		keys = taskKeys{recommendDefaults, (*checker).checkRecommend, withoutImpliedRecommendKeys}
	}
	return keys
}
