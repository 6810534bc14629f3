package line

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/predict"
	"github.com/tidemill/tidemill/trainer/judge/gate"
	"github.com/tidemill/tidemill/trainer/judge/internal/rows"
)

// measureTask adds a batch to the task's own metrics, and passes them to the gate, which stores them with the served loss.
func (p *Driver) measureTask(s *predict.Scorer, in *scoringInputs, live bool) error {
	b, factor := in.Batch, 1.0
	b.Rows = in.rowsForScorer(s)
	if b.Rows == nil {
		return nil
	}
	first := rows.PartitionOffsetInCut(p.rows.Spec.Stream.Offsets, b.Partition)
	end := rows.PartitionOffsetInCut(p.line.Began(), b.Partition)
	if !live && float64(b.Range.First-first) < earlyShare*float64(end-first) { // later rows of the backlog will replace these
		factor = 0.1
	}
	if err := p.taskMeter.Add(&p.rows.Spec, s, b, factor); err != nil {
		return err
	}
	p.line.SetTaskMetrics(p.taskMeter.Update(p.line.TaskMetrics()))
	return nil
}

// measureTaskWithoutNewest is measureTask for the time in which the job's newest state does not serve. stored is the job's version
// that has scored the rows, whose baseline serves unless the anchor does.
func (p *Driver) measureTaskWithoutNewest(stored *predict.Scorer, in *scoringInputs, e *gate.Answered) error {
	switch champion := p.line.Champion().Version; {
	case champion == 0:
		return p.measureTask(stored, in, e.Live)
	case champion == p.line.Anchor().Version && e.Kept != nil:
		return p.measureTask(p.models.Scorer(champion), in, e.Live)
	}
	return nil
}

// measureFurtherOutputs adds a batch to the losses of a graph's further outputs. It scores the batch with the anchor if
// the anchor serves, and otherwise with the version in by.
func (p *Driver) measureFurtherOutputs(b tidemill.Batch, by versionScoringTurn) error {
	s := p.models.Scorer(by.version)
	if anchor := p.line.Champion(); p.line.Frozen() && b.Range.First >= rows.PartitionOffsetInCut(anchor.Cut, b.Partition) {
		if own := p.models.Scorer(anchor.Version); own != nil && own.Model().Version().Lineage == p.cfg.Lineage {
			s = own
		}
	}
	if s == nil {
		return nil
	}
	metrics, err := p.outputMeter.Add(p.rows, s, b, p.line.TaskMetrics())
	p.line.SetTaskMetrics(metrics)
	return err
}
