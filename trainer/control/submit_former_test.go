package control

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/store/snapshot"
)

// A warm start keeps only the former meanings that training can go on with, also if its features are inferred afterwards. Only a job that
// keeps its name has a history to retain by count.
func TestFormerMeaningsOfAWarmStart(t *testing.T) {
	was := tidemill.Spec{Model: "m", Former: tidemill.Former{VisibleTies: true, RetainByCount: true}}
	for name, want := range map[string]tidemill.Former{"m": {RetainByCount: true}, "other": {}} {
		doc, err := spec.Parse([]byte("model: "+name+"\nstream: {topic: t}\nlabel: {column: y}\n"), "job.yaml")
		if err != nil {
			t.Fatal(err)
		}
		j := asPlaced(&openedJob{doc: doc, origin: &snapshot.Manifest{Job: "m", Spec: was}})
		if err := j.inheritFormerMeanings(t.Context()); err != nil {
			t.Fatal(err)
		}
		err = doc.Fill(func(s *tidemill.Spec) error {
			s.Features = []tidemill.FeatureSpec{{Name: "x", Column: "x"}}
			return nil
		})
		if err != nil || doc.Spec.Former != want {
			t.Errorf("job %s has %+v, want %+v: %v", name, doc.Spec.Former, want, err)
		}
	}
}
