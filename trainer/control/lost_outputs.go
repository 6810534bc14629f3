package control

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidemill/tidemill"
)

// warnOfLostOutputs returns a warning if the model that serves now has named outputs that the submitted job, which may replace it, does not produce.
func (j *placedJob) warnOfLostOutputs(ctx context.Context) string {
	s := j.doc.Spec
	model, current := s.Model, j.svc.servingSpec(ctx, s.Model)
	if j.host != nil {
		model, current = j.rivalOf, j.host
	}
	return lostOutputsNote(model, s, current)
}

// lostOutputsNote returns a warning if the serving job, current, has additional outputs that the new job, contender, lacks.
// It returns "" otherwise, or if current is nil.
func lostOutputsNote(model string, contender, current *tidemill.Spec) string {
	if current == nil {
		return ""
	}
	var lost []string
	for k, o := range current.Architecture.Outputs {
		if k > 0 && contender.Architecture.OutputIndex(o.Name) < 0 {
			lost = append(lost, o.Name)
		}
	}
	if len(lost) == 0 {
		return ""
	}
	return fmt.Sprintf("model %s has outputs that this job lacks: %s. Once the job serves, requests and pipes get no values for them",
		model, strings.Join(lost, ", "))
}
