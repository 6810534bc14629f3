package spec

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/windowed"
	"github.com/tidemill/tidemill/internal/rules/task"
)

// ApplyDefaults fills in every default that s omits. Calling it again changes nothing.
func ApplyDefaults(s *tidemill.Spec) {
	if s.Stream.From == "" && s.Stream.Offsets == nil {
		s.Stream.From = "earliest"
	}
	if s.Dedup.Column != "" {
		setIfZero(&s.Dedup.Within, time.Hour)
	}
	for i := range s.Columns {
		setIfZero(&s.Columns[i].Within, windowed.DefaultWindowLength(s, &s.Columns[i]))
	}
	keysOfTask(s).defaults(s)
	setTextIfEmpty(&s.Label.Type, tidemill.Binary)
	for i := range s.MoreLabels {
		setTextIfEmpty(&s.MoreLabels[i].Column, s.MoreLabels[i].Name)
	}
	for i := range s.Features {
		f := &s.Features[i]
		for _, c := range s.Columns {
			if c.Name != f.Column {
				continue
			}
			if at := windowed.IndexOfAliased(s, &c); at >= 0 {
				c = s.Columns[at]
			}
			if c.Recent != "" && f.Length == 0 { // by default, a feature on a history column reads all of its values
				f.MultiHot = cmp.Or(f.MultiHot, &tidemill.MultiHot{})
				setIfZero(&f.MultiHot.Max, c.N)
			}
		}
		feature.SetDefaults(f)
	}
	if s.Features != nil && reflect.ValueOf(s.Architecture).IsZero() {
		s.Architecture.Kind = tidemill.Auto
	}
	switch {
	case !task.Gradients.In(s):
	case s.Architecture.Kind == tidemill.Auto:
		architectureDefaults(s)
		autoArchitectureDefaults(s)
	default:
		architectureDefaults(s)
		optimizerDefaults(s)
	}
	trainDefaults(s)
	setIfZero(&s.Shards, tidemill.DefaultShards)
	gateDefaults(&s.Gate)
	serveDefaults(&s.Serve)
}

func setIfZero[T int | int64 | float64 | time.Duration](v *T, def T) {
	if *v == 0 {
		*v = def
	}
}

func setTextIfEmpty(v *string, def string) {
	if *v == "" {
		*v = def
	}
}

// cloneSpec copies s deeply enough that ApplyDefaults on the copy does not change the original.
func cloneSpec(s *tidemill.Spec) *tidemill.Spec {
	c := *s
	if s.Anomalies != nil {
		c.Anomalies = new(*s.Anomalies)
	}
	if s.Recommend != nil {
		c.Recommend = new(*s.Recommend)
	}
	c.MoreLabels = slices.Clone(s.MoreLabels)
	c.Features = slices.Clone(s.Features)
	for i := range c.Features {
		f := &c.Features[i]
		if f.Bucketize != nil {
			b := *f.Bucketize
			f.Bucketize = &b
		}
		if f.Vocabulary != nil {
			v := *f.Vocabulary
			f.Vocabulary = &v
		}
		if f.MultiHot != nil {
			m := *f.MultiHot
			f.MultiHot = &m
		}
	}
	return &c
}

// rejectZeroFunc reports a problem if the file has an explicit zero at path. def is the key's default.
type rejectZeroFunc func(path string, zero bool, def any, remedy string)

// reportExplicitZeros reports the explicit zeros that a non-zero default would silently replace.
func reportExplicitZeros(d *Document) []problem {
	s := d.Spec
	c := checker{s: s}
	refuse := func(path string, zero bool, def any, remedy string) {
		if _, written := d.places[path]; written && zero {
			c.addProblem(path, remedy, "%s cannot be 0; left out it is %v", path, def)
		}
	}
	refuse("shards", s.Shards == 0, tidemill.DefaultShards, "")
	refuse("dedup.within", s.Dedup.Within == 0, "1h", "")
	rejectTrainZeros(&s.Train, refuse)
	rejectGateZeros(&s.Gate, refuse)
	rejectServeZeros(&s.Serve, refuse)
	rejectArchitectureZeros(&s.Architecture, refuse)
	rejectOptimizerZeros(&s.Optimizer, refuse)
	rejectFeatureZeros(s.Features, refuse)
	return c.problems
}

func rejectFeatureZeros(all []tidemill.FeatureSpec, refuse rejectZeroFunc) {
	for i := range all {
		f := &all[i]
		at := func(key string) string { return "features[" + itoa(i) + "]." + key }
		if b := f.Bucketize; b != nil {
			refuse(at("bucketize.quantiles"), b.Quantiles == 0, "off", "give 2 or more buckets")
			refuse(at("bucketize.learn_rows"), b.LearnRows == 0, 1000, "")
		}
		if v := f.Vocabulary; v != nil {
			refuse(at("vocabulary.learn_rows"), v.LearnRows == 0, "off", "")
			refuse(at("vocabulary.max_size"), v.MaxSize == 0, 10_000, "")
		}
		if f.MultiHot != nil {
			refuse(at("multi_hot.max"), f.MultiHot.Max == 0, 64, "")
		}
	}
}
