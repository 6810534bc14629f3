package control

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// asPlaced returns a job on which a test can call a part of any step.
func asPlaced(j *openedJob) *placedJob {
	return &placedJob{checkedJob: checkedJob{inferredJob: inferredJob{openedJob: *j}}}
}
