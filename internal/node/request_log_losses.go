package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidemill/tidemill/internal/system/atomicfile"
	"github.com/tidemill/tidemill/internal/text/numtext"
	"github.com/tidemill/tidemill/internal/text/timetext"
)

const (
	// lossesName is the file in the data directory through which losses outlast the process.
	lossesName   = "request-log.json"
	lossesFormat = 1
	// lossReportedFor is the time for which a loss remains a problem of the model's job.
	lossReportedFor = 24 * time.Hour
)

// requestLogLosses records, by model, what the request log lacks. It is safe for concurrent use.
type requestLogLosses struct {
	path    string
	log     *slog.Logger
	counter prometheus.Counter

	mu      sync.Mutex
	models  map[string]modelLogLosses // guarded by mu
	failure error                     // why the last append has failed, or nil; guarded by mu
	changed bool                      // the file is out of date; guarded by mu
}

// lossesFile is the content of the file lossesName.
type lossesFile struct {
	Format int                       `json:"format"`
	Models map[string]modelLogLosses `json:"models"`
}

// modelLogLosses describes what the log lacks of one model's requests.
type modelLogLosses struct {
	Rows int64     `json:"rows,omitempty"` // number of lost rows
	Why  string    `json:"why,omitempty"`  // reason for the last loss
	At   time.Time `json:"at,omitzero"`    // time of the last loss
	// Logging is true from a process's first request for the model until its shutdown. If the next process finds it set, it
	// stores its own start in Restarted.
	Logging   bool      `json:"logging,omitempty"`
	Restarted time.Time `json:"restarted,omitzero"`
}

// openRequestLogLosses returns the losses that earlier processes have recorded in a data directory.
func openRequestLogLosses(dir string, log *slog.Logger) *requestLogLosses {
	s := &requestLogLosses{path: filepath.Join(dir, lossesName), log: log, models: map[string]modelLogLosses{}}
	s.counter = prometheus.NewCounter(prometheus.CounterOpts{Name: "tidemill_serving_unlogged_total", Help: "Rows of sampled requests that the topic of --log-requests lacks."})
	var file lossesFile
	data, err := os.ReadFile(s.path)
	if err == nil {
		err = json.Unmarshal(data, &file)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("the earlier losses of the request log are unknown", "file", s.path, "err", err)
	}
	for model, m := range file.Models {
		if m.Logging {
			m.Logging, m.Restarted, s.changed = false, time.Now(), true
		}
		s.models[model] = m
	}
	return s
}

// noteModel records that this process logs requests for a model.
func (s *requestLogLosses) noteModel(model string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m := s.models[model]; !m.Logging {
		m.Logging = true
		s.models[model], s.changed = m, true
	}
}

// add records that the log has lost rows.
func (s *requestLogLosses) add(model string, rows int, why string) {
	s.counter.Add(float64(rows))
	s.mu.Lock()
	defer s.mu.Unlock()
	m, now := s.models[model], time.Now()
	if now.Sub(m.At) > lossReportedFor {
		m.Rows = 0
	}
	if now.Sub(m.At) > time.Minute {
		s.log.Warn("the request log loses rows", "model", model, "why", why)
	}
	m.Rows, m.Why, m.At = m.Rows+int64(rows), why, now
	s.models[model], s.changed = m, true
}

// setFailure records the result of the last attempt to append the waiting rows.
func (s *requestLogLosses) setFailure(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.failure == nil {
		s.log.Warn("the request log cannot be written, and will try again", "err", err)
	}
	s.failure = err
}

// describe returns a text for each model whose log has recently lost rows, or cannot be written now. s may be nil.
func (s *requestLogLosses) describe(now time.Time) map[string]string {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	texts := map[string]string{}
	for model, m := range s.models {
		var parts []string
		if now.Sub(m.At) <= lossReportedFor {
			parts = append(parts, fmt.Sprintf("has lost %s rows, the last at %s because %s", numtext.Count(m.Rows), timetext.Format(m.At), m.Why))
		}
		if now.Sub(m.Restarted) <= lossReportedFor {
			parts = append(parts, "may lack the last requests before a crash, after which the node started at "+timetext.Format(m.Restarted))
		}
		if m.Logging && s.failure != nil {
			parts = append(parts, "cannot be written, so its rows wait in memory: "+s.failure.Error())
		}
		if parts != nil {
			texts[model] = strings.Join(parts, "; it ")
		}
	}
	return texts
}

// close records that no row waits any longer.
func (s *requestLogLosses) close() {
	s.mu.Lock()
	for model, m := range s.models {
		m.Logging = false
		s.models[model], s.changed = m, true
	}
	s.mu.Unlock()
	s.save()
}

// save updates the file if it is out of date. Only one goroutine may call it.
func (s *requestLogLosses) save() {
	s.mu.Lock()
	if !s.changed {
		s.mu.Unlock()
		return
	}
	data, err := json.Marshal(lossesFile{lossesFormat, s.models})
	s.changed = false
	s.mu.Unlock()
	if err == nil {
		err = atomicfile.WriteFile(s.path, data, 0o600)
	}
	if err != nil {
		s.log.Warn("could not record the losses of the request log", "err", err)
	}
}
