package rows

import (
	"slices"
	"sync"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/input/feature"
	"github.com/tidemill/tidemill/internal/input/series"
	detector "github.com/tidemill/tidemill/internal/quality/drift"
	"github.com/tidemill/tidemill/internal/rules/task"
	"github.com/tidemill/tidemill/jobs"
)

// driftDetectors holds the drift detectors. Inputs are monitored on all rows, with or without a label. If labels are joined to the rows later,
// inputs are monitored on the topic of events, so that an alarm does not wait for the labels.
type driftDetectors struct {
	inputs, labels, events lockedDriftDetector
	// The input and label monitors have processed the rows of the job's topic before these cuts.
	inputsSeen, labelsSeen tidemill.Cut
	// The monitor of events continues at eventsSeen in the topic eventsTopic, or at the topic's end if the cut is nil. While
	// the Reader follows its own topic, eventsSeen belongs to the monitor's goroutine.
	eventsTopic string
	eventsSeen  tidemill.Cut
	stored      storedAlarms // as last read or written
}

func (d *driftDetectors) all() [3]*lockedDriftDetector {
	return [...]*lockedDriftDetector{&d.events, &d.inputs, &d.labels}
}

// lockedDriftDetector is a drift detector that is safe for concurrent use.
type lockedDriftDetector struct {
	mu       sync.Mutex
	watch    *detector.Watch // the detector; nil before the first rows
	columns  []string
	label    string
	restored []detector.AgedAlarm // the alarms of an earlier judge, until there is a detector
}

// add passes rows to the detector. It starts a new one if the columns have changed.
func (m *lockedDriftDetector) add(r *Reader, columns []string, label string, partitions int, rows arrow.RecordBatch, losses []float32) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watch == nil || !slices.Equal(columns, m.columns) || label != m.label {
		m.watch, m.columns, m.label = detector.New(columns, label, partitions), columns, label
		m.watch.Unit.Regression = label != "" && engine.ShowsRMSE(&r.Spec)
		m.watch.Restore(m.restored)
		m.restored = nil
	}
	for _, a := range m.watch.Add(rows, losses) {
		r.cfg.Logger.Warn("drift detected: new rows differ from earlier ones", "column", a.Column, "kind", a.Kind, "what", a.What)
		r.cfg.Alarmed()
	}
}

// state returns the monitored columns and the current alarms.
func (m *lockedDriftDetector) state() ([]string, []detector.AgedAlarm) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watch == nil {
		return nil, m.restored
	}
	return m.columns, m.watch.AgedAlarms()
}

// maxDriftColumns bounds the watched columns. Each takes 30 kB while its distribution is learned.
const maxDriftColumns = 1000

// unwatchedColumns returns the label, and the computed columns whose distribution changes on a steady stream too.
func unwatchedColumns(s *tidemill.Spec) []string {
	names := []string{s.Label.Column}
	if history := task.History(s); history != nil { // it grows as long as users return
		names = append(names, history.Name)
	}
	// The simple forecasts and the summary of a series change slowly, so its rows cross the edge of a decile together.
	return append(names, series.SimpleForecastsOf(s).ColumnNames()...)
}

// inputColumns returns the columns that the model reads, except for unwatchedColumns.
func (r *Reader) inputColumns() (columns []string) {
	unwatched := unwatchedColumns(&r.Spec)
	for _, c := range r.plan.Columns() {
		if !slices.Contains(unwatched, c.Name) && len(columns) < maxDriftColumns {
			columns = append(columns, c.Name)
		}
	}
	return columns
}

// markBatchSeen moves the offsets in *seen past the batch b, and reports whether b is new. A batch can repeat because rows
// are read again when judging restarts.
func (r *Reader) markBatchSeen(seen *tidemill.Cut, b tidemill.Batch) bool {
	if *seen = r.PadCutToPartitionCount(*seen); b.Range.First < (*seen)[b.Partition] {
		return false
	}
	(*seen)[b.Partition] = b.Range.Next
	return true
}

// MonitorInputDrift monitors the model's inputs for drift. b holds rows of the job's topic, before unusable ones are removed.
func (r *Reader) MonitorInputDrift(b tidemill.Batch) {
	d := &r.drift
	if !r.markBatchSeen(&d.inputsSeen, b) {
		return
	}
	if old := r.backfilledRows(b); old != nil {
		b = FilterBatch(b, func(i int) bool { return !old[i] })
		defer b.Rows.Release()
	}
	rows := feature.DropRows(b.Rows, r.plan.Excluded(b.Rows))
	defer rows.Release()
	columns := r.inputColumns()
	early, _ := d.events.state()
	if r.labelJoinInputTopic() != "" {
		columns = slices.DeleteFunc(columns, func(name string) bool { return slices.Contains(early, name) })
	}
	d.inputs.add(r, columns, "", r.Parts, rows, nil)
}

// MonitorLabelDrift monitors the labels of new usable rows for drift, along with the newest version's loss on each row.
func (r *Reader) MonitorLabelDrift(b tidemill.Batch, losses []float32) {
	if d := &r.drift; r.markBatchSeen(&d.labelsSeen, b) {
		d.labels.add(r, nil, r.Spec.Label.Column, r.Parts, b.Rows, losses)
	}
}

// Notices returns the current drift alarms. Any goroutine may call it.
func (r *Reader) Notices() (notices []jobs.Notice) {
	for _, m := range r.drift.all() {
		_, alarms := m.state()
		for _, a := range alarms {
			notices = append(notices, jobs.Notice{Kind: jobs.NoticeDrift, Column: a.Column, What: a.What})
		}
	}
	return notices
}
