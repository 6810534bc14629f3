package spec

import (
	"reflect"
	"slices"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/rules/task"
)

var typeRecommend = reflect.TypeFor[*tidemill.RecommendSpec]()

// recommendBatch is the default batch size of a job that recommends. The rows of a batch are scored before any is counted.
const recommendBatch = 64

// recommendDefaults fills in the defaults that are specific to a job that recommends. Its loss is that of a binary label
// which is always 1: the item has occurred.
func recommendDefaults(s *tidemill.Spec) {
	setTextIfEmpty(&s.Label.Type, tidemill.Binary)
	setTextIfEmpty(&s.Architecture.Kind, tidemill.Auto)
	setIfZero(&s.Train.Batch, recommendBatch)
	setIfZero(&s.Train.FirstBatch, 1)
	setIfZero(&s.Train.Growth, autoGrowth)
}

// checkRecommend checks a job that recommends. The keys that submit infers are required only if withTopic is set.
func (c *checker) checkRecommend(withTopic bool) {
	s, r := c.s, c.s.Recommend
	if !reflect.DeepEqual(s.Label, tidemill.LabelSpec{Type: tidemill.Binary}) {
		c.addProblem("label", "keep one of them; to rank the recommended items by a label, train a second model", "a job has either a label or recommend")
	}
	if r.Column == "" {
		c.addProblem("recommend.column", "write recommend: {column: item, by: [user]}", "recommend names no column with the item")
	}
	if len(r.By) == 0 {
		c.addProblem("recommend.by", "write recommend: {column: item, by: [user]}", "recommend names no column with the user or session")
	}
	if slices.Contains(r.By, r.Column) {
		c.addProblem("recommend.by", "name the column of the user or session", "column %q cannot be both the item and the user", r.Column)
	}
	if types := []string{tidemill.ItemsText, tidemill.ItemsInt64, tidemill.ItemsUint64}; !slices.Contains(types, r.Type) && (r.Type != "" || withTopic) {
		c.addProblem("recommend.type", "leave it out, and submit the job", "unknown type of items %q", r.Type)
	}
	if h := task.History(s); h == nil && withTopic || h != nil && (h.Recent != r.Column || !slices.Equal(h.By, r.By)) {
		c.addProblem("columns", "leave the column out, so that submit adds it", "the column %s must hold the recent values of recommend.column, by recommend.by", task.HistoryColumn)
	}
	for _, p := range []struct {
		path string
		set  bool
	}{
		{"anomalies", s.Anomalies != nil}, {"features", len(s.Features) > 0}, {"weight", s.Weight != ""}, {"tables", s.Tables != nil},
		{"series", !reflect.DeepEqual(s.Series, tidemill.SeriesSpec{})}, {"updates.id", s.Updates.ID != nil},
		{"architecture.kind", s.Architecture.Kind != tidemill.Auto}, {"architecture.loss", s.Architecture.Loss != ""},
	} {
		if p.set {
			c.addProblem(p.path, "leave it out", "%s has no meaning for a job that recommends", p.path)
		}
	}
	for _, p := range []struct {
		path string
		set  bool
	}{{"train.lanes", s.Train.Lanes > 1}, {"train.staleness", s.Train.Staleness != 0}, {"train.order", s.Train.Order == tidemill.OrderOff}} {
		if p.set {
			c.addProblem(p.path, "leave it out", "a job that recommends counts its rows in one sequence, so it cannot set %s", p.path)
		}
	}
}

// withoutImpliedRecommendKeys returns s without the settings that follow from the key recommend, which a job file leaves out.
func withoutImpliedRecommendKeys(s *tidemill.Spec) *tidemill.Spec {
	c := *s
	c.Label, c.Architecture, c.Features = tidemill.LabelSpec{}, tidemill.Architecture{}, nil
	return &c
}
