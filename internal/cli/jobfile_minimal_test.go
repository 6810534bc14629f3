package cli_test

import (
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/jobfile"
	"github.com/tidemill/tidemill/internal/job/spec"
)

// A job made from flags omits the key "rules", because the cluster may run an older release.
func TestJobOfFlagsNamesNoRules(t *testing.T) {
	j := &jobfile.JobFromFlags{Topic: "t", Label: "y", Model: "m"}
	doc, err := spec.Parse(j.YAML(), "the job")
	if err != nil {
		t.Fatal(err)
	}
	if doc.Says("rules") || doc.Spec.Rules != tidemill.RulesNow {
		t.Errorf("rules %d in\n%s", doc.Spec.Rules, j.YAML())
	}
}
