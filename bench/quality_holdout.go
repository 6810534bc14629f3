package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/ipc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/tableload"
)

// trainingRowCount returns how many of n rows are used for training. The remaining rows are the holdout set.
func trainingRowCount(n int64) int64 { return n * 7 / 10 }

// measureHoldout measures gradient boosting and Tidemill on the last rows of a table, after training on the others.
func (t *qualityTrial) measureHoldout(ctx context.Context, r *QualityResult) error {
	first, err := countLabelledRows(ctx, t.table, &t.label, trainingRowCount(t.table.Rows()))
	if err != nil {
		return err
	}
	var reply struct {
		Chosen     string             `json:"chosen"`
		Loss       *float64           `json:"loss"`
		Constant   *float64           `json:"constant"`
		Validation map[string]float64 `json:"validation"`
		Missing    map[string]string  `json:"missing"`
	}
	peersErr := t.runPeers(ctx, holdoutPeers, &reply, "--ids", t.idColumns(), "--first", fmt.Sprint(first))
	r.Booster, r.BoostingLoss, r.LaterConstant, r.ValidationLosses = reply.Chosen, reply.Loss, reply.Constant, reply.Validation
	r.recordSkippedPeers(reply.Missing)
	loss, err := holdoutLoss(ctx, t.cfg, t.set, t.table, &t.label)
	if err != nil {
		return errors.Join(peersErr, fmt.Errorf("training on the first rows: %w", err))
	}
	r.LaterLoss = loss
	if loss == nil { // no version serves, so clients get the constant baseline
		r.LaterLoss = r.LaterConstant
	}
	return peersErr
}

// holdoutLoss runs `tidemill learn` on the first rows of a table, and returns the served model's mean loss on the
// remaining rows. It returns nil if no version serves. No label delay is given, so the model expects no further labels.
func holdoutLoss(ctx context.Context, cfg *QualityConfig, s dataset, table *tableload.Table, label *tidemill.LabelSpec) (*float64, error) {
	cut := trainingRowCount(table.Rows())
	name := filepath.Join(cfg.Dir, s.Set+".arrow")
	defer os.Remove(name)
	if err := writeFirstRows(ctx, name, table, cut); err != nil {
		return nil, err
	}
	l, err := startLearn(ctx, cfg, name, s.Label)
	if err != nil {
		return nil, err
	}
	defer func() { _ = l.stop() }()
	version := l.summary.Served
	if version == 0 {
		return nil, nil
	}
	scale, end, err := l.newVersionLossEvaluator(l.summary.Model, table, label)
	if err != nil {
		return nil, err
	}
	defer end()
	scale.newest, scale.first = version, cut
	if err := scale.loadWindowPlan(ctx, version); err != nil {
		return nil, err
	}
	loss, err := scale.meanLoss(ctx, table, []versionServingPeriod{{version, cut, cut}})
	return &loss, err
}

// countLabelledRows counts the rows that have a label among the first n.
func countLabelledRows(ctx context.Context, table *tableload.Table, label *tidemill.LabelSpec, n int64) (int, error) {
	row, have := int64(0), 0
	err := table.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		for _, y := range tableload.Numbers(label, rec) {
			if row < n && y == y {
				have++
			}
			row++
		}
		return nil
	})
	return have, err
}

// writeFirstRows writes the first n rows to an Arrow file, keeping their types.
func writeFirstRows(ctx context.Context, name string, table *tableload.Table, n int64) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	w, err := ipc.NewFileWriter(f, ipc.WithSchema(table.Schema()))
	if err != nil {
		return err
	}
	left := n
	err = table.Set().Scan(ctx, func(rec arrow.RecordBatch) error {
		part := rec.NewSlice(0, min(rec.NumRows(), left))
		defer part.Release()
		left -= part.NumRows()
		if part.NumRows() == 0 {
			return nil
		}
		return w.Write(part)
	})
	cerr := w.Close()
	if err == nil {
		err = cerr
	}
	if err == nil {
		err = f.Close()
	}
	if err != nil {
		return fmt.Errorf("the first rows cannot be written: %w", err)
	}
	return nil
}
