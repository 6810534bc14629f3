package serving

import (
	"cmp"
	"errors"

	"github.com/prometheus/client_golang/prometheus"
)

// A serving replica still answers if its windowed aggregates or joined tables lack rows of the stream. It marks these answers as stale,
// and reports the reason.

var (
	errCutOff            = errors.New("the replica has no connection to the stream")
	errWindowsBehind     = errors.New("the topic of its windowed aggregates cannot be read, or has not been read to its end")
	errWindowsLeftBehind = errors.New("its job now reads another topic, whose rows its windowed aggregates do not count")
	errWindowsIncomplete = errors.New("the topic has lost rows that its windowed aggregates need, and no snapshot holds them")
)

// missingRows returns an error that says why a version's windowed aggregates or joined tables may lack rows, or nil if they
// are complete. It checks the joined tables only if looksUp is true.
func (s *Server) missingRows(v *version, looksUp bool) error {
	readsTables := looksUp && v.lookups != nil && v.lookups.tables != nil
	windows := v.windows.current()
	readsStream := readsTables || (windows != nil && windows.spec.Stream.Kafka == nil)
	switch {
	case readsStream && s.cfg.SourceConnected != nil && !s.cfg.SourceConnected():
		return errCutOff
	case windows != nil && windows.isBehindTopic():
		return errWindowsBehind
	case windows != nil && v.windows.isLeftBehind():
		return errWindowsLeftBehind
	case readsTables:
		if err := v.lookups.tables.MissingRows(); err != nil {
			return err
		}
	}
	if windows.isIncomplete() {
		return errWindowsIncomplete
	}
	return s.missingUpstreamRows(v, readsTables)
}

// missingUpstreamRows returns an error if a topic that a version reads to its end lacks rows itself.
func (s *Server) missingUpstreamRows(v *version, readsTables bool) (err error) {
	if s.cfg.TopicLacksRows == nil {
		return nil
	}
	for part := v.windows.current(); part != nil; part = part.labels {
		for _, topic := range part.topics {
			err = cmp.Or(err, s.cfg.TopicLacksRows(topic))
		}
	}
	for i := 0; readsTables && i < len(v.lookups.all); i++ {
		err = cmp.Or(err, s.cfg.TopicLacksRows(v.lookups.all[i].Topic))
	}
	return err
}

// MissingRows returns a reason for each model whose champion's windowed aggregates or joined tables lack rows.
func (s *Server) MissingRows() map[string]string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	all := map[string]string{}
	for name, m := range s.models {
		if v := m.champion.Load(); v != nil {
			if err := s.missingRows(v, true); err != nil {
				all[name] = err.Error()
			}
		}
	}
	return all
}

// missingRowsCollector exports as a Prometheus metric which models' windowed aggregates or joined tables lack rows. A replica that is cut
// off from the stream has no other way to report it.
type missingRowsCollector struct {
	server *Server
	desc   *prometheus.Desc
}

func newMissingRowsCollector(s *Server) missingRowsCollector {
	const help = "1 for each model whose windowed aggregates or joined tables lack rows."
	return missingRowsCollector{s, prometheus.NewDesc("tidemill_serving_missing_rows", help, []string{"model"}, nil)}
}

// Describe implements prometheus.Collector.
func (c missingRowsCollector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect implements prometheus.Collector.
func (c missingRowsCollector) Collect(out chan<- prometheus.Metric) {
	for model := range c.server.MissingRows() {
		out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, 1, model)
	}
}
