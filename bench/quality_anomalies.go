package bench

import (
	"cmp"
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/quality/evalmetrics"
)

// Detection says how well scores rank the anomalies of a table above its other rows.
type Detection struct {
	AUC              float64 `json:"auc"`
	AveragePrecision float64 `json:"average_precision"`
}

// AnomalyResult holds the results of all detectors on one table.
type AnomalyResult struct {
	Set  string `json:"set"`
	Rows int64  `json:"rows"` // number of measured rows
	Detection
	Peers map[string]Detection `json:"peers"`
}

// Anomalies runs learn --anomalies, IsolationForest and River's HalfSpaceTrees on tables whose labels none of them sees.
// Of cfg, it uses Binary, Dir, Venv, Python, Sets and Say.
func Anomalies(ctx context.Context, cfg QualityConfig) ([]AnomalyResult, error) {
	var sets []struct {
		AnomalyResult
		File, By string
		Skipped  int
	}
	if err := cfg.runPeers(ctx, "anomalies", cfg.Venv, "tables", &sets); err != nil {
		return nil, err
	}

	var out []AnomalyResult
	for _, s := range sets {
		scored := filepath.Join(cfg.Dir, s.Set+"-scored.csv")
		args := []string{"learn", s.File, "--anomalies", "--ignore=label", "--output", scored, "--exit", "--json", "--no-job-file", "--data-dir", filepath.Join(cfg.Dir, s.Set)}
		if s.By != "" {
			args = append(args, "--by", s.By)
		}
		err := runAndDecodeJSON(ctx, &struct{}{}, cfg.Binary, args...)
		if err == nil {
			s.Detection, err = measureAnomalyDetection(scored, s.Skipped)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Set, err)
		}
		out = append(out, s.AnomalyResult)
	}
	return out, nil
}

// measureAnomalyDetection measures the output of learn by its column label, without the first skipped rows.
func measureAnomalyDetection(path string, skipped int) (Detection, error) {
	f, err := os.Open(path)
	if err != nil {
		return Detection{}, err
	}
	defer f.Close()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil || len(rows) <= 1+skipped {
		return Detection{}, fmt.Errorf("the scores cannot be read: %w", cmp.Or(err, io.ErrUnexpectedEOF))
	}

	label, score := slices.Index(rows[0], "label"), slices.Index(rows[0], "prediction")
	sheet := evalmetrics.NewRankOnlyPredictionSet(tidemill.LabelSpec{Type: tidemill.Binary})
	for _, row := range rows[1+skipped:] {
		y, errLabel := strconv.ParseFloat(row[label], 64)
		x, errScore := strconv.ParseFloat(row[score], 32)
		if err := errors.Join(errLabel, errScore, sheet.Add(y, 1, []float32{float32(x)})); err != nil {
			return Detection{}, err
		}
	}
	r := sheet.Result()
	if r.AUC == nil {
		return Detection{}, errors.New("the rows have only one label")
	}
	return Detection{*r.AUC, *r.AveragePrecision}, nil
}
