package worker

import (
	"sync"
	"time"

	"github.com/tidemill/tidemill/internal/store/wire"
)

// loopActivity is what a training loop is doing.
type loopActivity uint8

const (
	awaitsRows loopActivity = iota
	awaitsServers
	computes
	activities
)

const (
	// recentTime is the time after which a stopwatch halves its sums, so that they describe the last few seconds.
	recentTime = 4 * time.Second
	// longestIdle limits the weight of a pause in the stream.
	longestIdle = time.Second
)

// activityStopwatch measures how a worker spends its time on one job. The worker computes while any of the job's loops does.
// Otherwise it waits for the servers if any loop does, and else for rows. It is safe for concurrent use.
type activityStopwatch struct {
	mu    sync.Mutex
	loops [activities]int // number of loops in each activity; not kept for awaitsRows
	since time.Time
	sums  [activities]time.Duration
}

// switchActivity records that a loop has ended one activity and begun another.
func (s *activityStopwatch) switchActivity(from, to loopActivity, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	took := max(0, now.Sub(s.since))
	switch {
	case s.loops[computes] > 0:
		s.sums[computes] += took
	case s.loops[awaitsServers] > 0:
		s.sums[awaitsServers] += took
	default:
		s.sums[awaitsRows] += min(took, longestIdle)
	}
	for s.sums[awaitsRows]+s.sums[awaitsServers]+s.sums[computes] > recentTime {
		for i := range s.sums {
			s.sums[i] /= 2
		}
	}
	s.loops[from]--
	s.loops[to]++
	s.since = now
}

// recentTimes returns the recent sums.
func (s *activityStopwatch) recentTimes() wire.WorkerTimeBreakdown {

	s.mu.Lock()
	defer s.mu.Unlock()
	return wire.WorkerTimeBreakdown{Computing: s.sums[computes], OnServers: s.sums[awaitsServers], OnRows: s.sums[awaitsRows]}
}

// setActivity records the loop's next activity.
func (o *trainingLoop) setActivity(next loopActivity) {
	if o.watch != nil && next != o.activity {
		o.watch.switchActivity(o.activity, next, time.Now())
		o.activity = next
	}
}
