package streams

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/node"
	"github.com/tidemill/tidemill/jobs"
)

// A history that is appended again is reported by submit and by the job, also after the job has ended. A job with
// an end and inferred features is refused.
func TestRepeatedHistoryIsReported(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testrun.Seed(t), 0))
	history := timedEvents(r, 500, time.Now().Add(-time.Hour), time.Second, 3)
	s := e2e.Start(t, t.TempDir(), node.Config{})
	reports := func(job string) bool {
		return slices.ContainsFunc(s.Status(job).Problems, func(p jobs.Problem) bool { return p.Kind == jobs.NoticeRepeats })
	}
	sendEvents(s, "sent", 3, history)
	if notes := submitText(s, "model: live\nstream: {topic: sent}\n"+onX); strings.Contains(notes, "repeated") || reports("live") {
		t.Errorf("rows that were appended once are reported: %s", notes)
	}
	r.Shuffle(len(history), func(i, k int) { history[i], history[k] = history[k], history[i] })
	sendEvents(s, "sent", 3, history)
	if notes := submitText(s, "model: ended\nstream: {topic: sent}\ntrain: {until_end: true}\n"+onX); !strings.Contains(notes, "500 of 1,000") {
		t.Errorf("submit says: %s", notes)
	}
	s.Finish("ended")
	if !reports("ended") {
		t.Error("the finished job does not report the copies")
	}
	s.Until("the running job reports the copies", func() bool { return reports("live") })
	const inferred = "model: inferred\nstream: {topic: sent}\nlabel: {column: y}\ntrain: {until_end: true}\n"
	if _, err := s.Jobs().Accept(s.Ctx, &jobs.Submission{YAML: []byte(inferred), File: "job"}); !strings.Contains(fmt.Sprint(err), "dedup: {column: id}") {
		t.Errorf("a job with inferred features: %v", err)
	}
	submitText(s, inferred+"time: {column: ts}\ndedup: {column: id}")
	if st := s.Finish("inferred"); st.Examples != 500 {
		t.Errorf("with dedup, the job has %d examples", st.Examples)
	}
}
