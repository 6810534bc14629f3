package jobs

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/net/lease"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// A new job gets the newest edition of the rules that every member supports. A job that requests a newer edition is
// refused.
func TestRulesOfAMixedCluster(t *testing.T) {
	const delayed = "model: m\nstream: {topic: t}\nlabel: {column: y, delay: 50 rows}\n"
	const open, written = "model: m\nstream: {topic: t}\nlabel: {column: y}\n", "features: [{column: x}]\narchitecture: {kind: logistic}\n"
	const ranking = "features: [{column: x}, {column: z, ids: x}]\narchitecture: {kind: fm}\n"
	speaks := tidemill.Protocols{Min: 1, Max: 1}
	for _, c := range []struct {
		what, yaml string
		knows      int // edition that the member "old" supports; 0 for a release that does not report one
		want       int
		refused    bool
	}{
		{"all are new", open + written, tidemill.RulesNow, tidemill.RulesNow, false},
		{"one is older", open + written, 0, tidemill.RulesStart, false},
		{"the features are open", open, 0, tidemill.RulesStart, false},
		{"the file names old rules", open + written + "rules: 0\n", 0, tidemill.RulesBare, false},
		{"a part of a time is new", open + "features: [{column: t, part: week}]\narchitecture: {kind: logistic}\n", 0, tidemill.RulesStart, true},
		{"all know the label's delay", delayed + written, tidemill.RulesNow, tidemill.RulesNow, false},
		{"the label's delay is new", delayed, tidemill.RulesTrees, tidemill.RulesNow, true},
		{"an older member knows the label's delay", delayed + written, tidemill.RulesLanes, tidemill.RulesLanes, false},
		{"an older member knows the ranking keys", open + ranking, tidemill.RulesLanes, tidemill.RulesLanes, false},
		{"the ranking keys are new", open + ranking, tidemill.RulesTrees, tidemill.RulesTrees, true},
		{"the file names new rules", open + written + "rules: 2\n", 0, tidemill.RulesTrees, true},
	} {
		t.Run(c.what, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			sessions, err := lease.NewMem(lease.Options{TTL: time.Hour})
			check(err)
			defer sessions.Close()
			for id, rules := range map[string]int{"new": tidemill.RulesNow, "old": c.knows} {
				value, err := json.Marshal(wire.SessionLeaseValue{Session: wire.Session{Rules: rules, Member: tidemill.Member{ID: id}, Protocols: speaks}})
				check(err)
				_, err = sessions.Create(t.Context(), wire.MemberPrefix+id, value)
				check(err)
			}
			doc, err := spec.Parse([]byte(c.yaml), "job.yaml")
			check(err)
			was := doc.Spec.Rules
			j := &pendingJob{svc: &Service{cfg: Config{Sessions: sessions}}, doc: doc}
			err = j.lowerEditionForCluster(t.Context())
			if err == nil && doc.Open() {
				check(doc.Fill(func(s *tidemill.Spec) error {
					s.Features, s.Architecture.Kind = []tidemill.FeatureSpec{{Name: "x", Column: "x"}}, tidemill.Logistic
					return nil
				}))
			}
			if err == nil {
				err = j.checkEditionSupported(t.Context())
			}
			if doc.Spec.Rules != c.want || errors.Is(err, tidemill.ErrInvalid) != c.refused {
				t.Errorf("rules %d, %v", doc.Spec.Rules, err)
			}
			if noted := strings.Contains(strings.Join(j.out.Notes, ""), "run on old;"); noted != (was != c.want) {
				t.Errorf("notes: %q", j.out.Notes)
			}
		})
	}
}

// A warm start keeps the edition of its snapshot unless its file names one, also if its features are inferred.
func TestRulesOfAWarmStart(t *testing.T) {
	for origin := tidemill.RulesBare; origin <= tidemill.RulesNow; origin++ {
		for says, want := range map[string]int{"": origin, "rules: 4\n": 4, "rules: 5\n": 5, "rules: 6\n": 6} {
			doc, err := spec.Parse([]byte("model: m\nstream: {topic: t}\nlabel: {column: y}\n"+says), "job.yaml")
			if err != nil {
				t.Fatal(err)
			}
			j := &pendingJob{svc: &Service{}, doc: doc, origin: &snapshot.Manifest{Spec: tidemill.Spec{Rules: origin}}}
			err = errors.Join(j.inheritSnapshotEdition(t.Context()), doc.Fill(func(s *tidemill.Spec) error {
				s.Features, s.Architecture.Kind = []tidemill.FeatureSpec{{Name: "x", Column: "x"}}, tidemill.Logistic
				return nil
			}), j.setWindowSourceBeforeJoin(t.Context()))
			if err != nil || doc.Spec.Rules != want || len(doc.Spec.Features) != 1 {
				t.Errorf("%q from edition %d: rules %d, features %v, %v", says, origin, doc.Spec.Rules, doc.Spec.Features, err)
			}
		}
	}
}
