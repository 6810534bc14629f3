package expr

import (
	"sync"

	"github.com/apache/arrow-go/v18/arrow"
)

// columnCache caches the computed columns of the most recent batches for all Makers of a job. The same batch is checked,
// turned into inputs and read for its labels in turn, each time by a different Maker.
type columnCache struct {
	sync.Mutex
	views [8]*recordBatchView
	next  int
}

func (s *columnCache) find(rows arrow.RecordBatch) *recordBatchView {
	if s == nil {
		return nil
	}
	s.Lock()
	defer s.Unlock()
	for _, v := range s.views {
		if v != nil && v.RecordBatch == rows {
			return v
		}
	}
	return nil
}

func (s *columnCache) store(v *recordBatchView) {
	if s == nil {
		return
	}
	s.Lock()
	defer s.Unlock()
	s.views[s.next] = v
	s.next = (s.next + 1) % len(s.views)
}
