package bench

import (
	"bytes"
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
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/attacklog"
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

	// Only the generated logs with attacks have the fields below, and the peer CountPerKey.
	CountKey []string       `json:"count_key,omitempty"` // best key of that peer for all attacks together
	Alerts   *int           `json:"alerts,omitempty"`    // number of Tidemill's alerts at the default budget
	Attacks  []AttackResult `json:"attacks,omitempty"`
}

// anomalySet is one table, as peers/anomalies.py reports it.
type anomalySet struct {
	AnomalyResult
	File, By string
	Skipped  int                  // number of first rows that are not measured
	Scores   map[string][]float64 // for a log, each peer's score of each row
}

// Anomalies runs learn --anomalies, IsolationForest and River's HalfSpaceTrees on tables whose labels none of them sees.
// On generated logs with attacks, it also runs a count per key. Of cfg, it uses Binary, Dir, Venv, Python, Sets and Say.
func Anomalies(ctx context.Context, cfg QualityConfig) ([]AnomalyResult, error) {
	logs := map[string]attacklog.Log{}
	var flags []string
	for _, log := range attacklog.All(1) {
		var text bytes.Buffer
		if err := log.WriteCSV(&text); err != nil {
			return nil, err
		}
		if err := os.WriteFile(filepath.Join(cfg.Dir, log.Name+".csv"), text.Bytes(), 0o644); err != nil {
			return nil, err
		}
		logs[log.Name] = log
		flags = append(flags, "--log", log.Name, log.By)
	}
	var sets []anomalySet
	if err := cfg.runPeers(ctx, "anomalies", cfg.Venv, "tables", &sets, flags...); err != nil {
		return nil, err
	}

	var out []AnomalyResult
	for _, s := range sets {
		if err := s.measure(ctx, cfg, logs); err != nil {
			return nil, fmt.Errorf("%s: %w", s.Set, err)
		}
		out = append(out, s.AnomalyResult)
	}
	return out, nil
}

// measure runs learn on the set and completes the set's result.
func (s *anomalySet) measure(ctx context.Context, cfg QualityConfig, logs map[string]attacklog.Log) error {
	log, isLog := logs[s.Set]
	ignore := "label"
	if isLog {
		ignore = strings.Join(attacklog.TruthColumns, ",")
	}
	path := filepath.Join(cfg.Dir, s.Set+"-scored.csv")
	args := []string{"learn", s.File, "--anomalies", "--ignore", ignore, "--output", path, "--exit", "--json", "--no-job-file", "--data-dir", filepath.Join(cfg.Dir, s.Set)}
	if s.By != "" {
		args = append(args, "--by", s.By)
	}
	if err := runAndDecodeJSON(ctx, &struct{}{}, cfg.Binary, args...); err != nil {
		return err
	}
	scored, err := readScoredRows(path, s.Skipped)
	if err != nil {
		return err
	}
	if int64(len(scored.scores)) != s.Rows {
		return fmt.Errorf("learn scored %d of %d measured rows", len(scored.scores), s.Rows)
	}
	s.Detection, err = measureRanking(scored.labels, scored.scores)
	if err != nil || !isLog {
		return err
	}

	s.CountKey, _, s.Peers[CountPerKey], err = bestCountPerKey(log, "")
	if err != nil {
		return err
	}
	s.Alerts = new(len(scored.alerts))
	s.Attacks, err = measureAttacks(log, scored.scores, scored.alerts, s.Scores)
	return err
}

// scoredRows holds the output of learn.
type scoredRows struct {
	labels, scores []float64
	alerts         []int // indices of the rows with an alert
}

// readScoredRows reads the output of learn, without the first skipped rows.
func readScoredRows(path string, skipped int) (scoredRows, error) {
	f, err := os.Open(path)
	if err != nil {
		return scoredRows{}, err
	}
	defer f.Close()
	rows, err := csv.NewReader(f).ReadAll()
	if err != nil || len(rows) <= 1+skipped {
		return scoredRows{}, fmt.Errorf("the scores cannot be read: %w", cmp.Or(err, io.ErrUnexpectedEOF))
	}
	label, score, alert := slices.Index(rows[0], "label"), slices.Index(rows[0], "prediction"), slices.Index(rows[0], "alert")
	if min(label, score, alert) < 0 {
		return scoredRows{}, fmt.Errorf("the scores need the columns label, prediction and alert, but have %s", strings.Join(rows[0], ", "))
	}

	var out scoredRows
	for i, row := range rows[1+skipped:] {
		y, errLabel := strconv.ParseFloat(row[label], 64)
		x, errScore := strconv.ParseFloat(row[score], 32)
		alerted, errAlert := strconv.ParseBool(row[alert])
		if err := errors.Join(errLabel, errScore, errAlert); err != nil {
			return scoredRows{}, fmt.Errorf("row %d of the scores: %w", 1+skipped+i, err)
		}
		out.labels = append(out.labels, y)
		out.scores = append(out.scores, x)
		if alerted {
			out.alerts = append(out.alerts, i)
		}
	}
	return out, nil
}

// measureRanking measures how well the scores rank the rows with label 1 above the rows with label 0.
func measureRanking(labels, scores []float64) (Detection, error) {
	sheet := evalmetrics.NewRankOnlyPredictionSet(tidemill.LabelSpec{Type: tidemill.Binary})
	for i, label := range labels {
		if err := sheet.Add(label, 1, []float32{float32(scores[i])}); err != nil {
			return Detection{}, err
		}
	}
	r := sheet.Result()
	if r.AUC == nil {
		return Detection{}, errors.New("the rows have only one label")
	}
	return Detection{*r.AUC, *r.AveragePrecision}, nil
}
