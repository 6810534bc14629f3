package jobfile

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/spec"
)

// A job made of flags leaves its rules to the trainer, which may be an older program or share the cluster with one.
func TestJobOfFlagsNamesNoRules(t *testing.T) {
	j := &Minimal{Topic: "t", Label: "y", Model: "m"}
	doc, err := spec.Parse(j.YAML(), "the job")
	if err != nil {
		t.Fatal(err)
	}
	if doc.Says("rules") || doc.Spec.Rules != tidemill.RulesNow {
		t.Errorf("rules %d in\n%s", doc.Spec.Rules, j.YAML())
	}
}
