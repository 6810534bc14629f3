package bench

import (
	"slices"
	"strings"
	"time"

	"github.com/tidemill/tidemill/internal/dev/attacklog"
)

// CountPerKey names the peer that scores a row by the number of rows of its key in the last ten minutes.
const CountPerKey = "count per key"

// countWindow is the window of the peer CountPerKey.
const countWindow = 10 * time.Minute

// countPerKey returns, for each row, the number of rows of its key in the window that ends with the row. The count includes the row
// itself, and no later row.
func countPerKey(log attacklog.Log, key []string) []float64 {
	recent := map[string][]time.Time{}
	counts := make([]float64, len(log.Rows))
	for i, row := range log.Rows {
		var value strings.Builder
		for _, column := range key {
			value.WriteString(row.Values[slices.Index(log.Columns, column)] + "\x00")
		}
		times := append(recent[value.String()], row.Time)
		for row.Time.Sub(times[0]) >= countWindow {
			times = times[1:]
		}
		recent[value.String()] = times
		counts[i] = float64(len(times))
	}
	return counts
}

// bestCountPerKey returns the log's key whose counts have the highest average precision, with the counts and their result.
func bestCountPerKey(log attacklog.Log) (key []string, counts []float64, best Detection, err error) {
	labels := make([]float64, len(log.Rows))
	for i, row := range log.Rows {
		labels[i] = float64(row.Label())
	}
	for _, candidate := range log.Keys {
		scores := countPerKey(log, candidate)
		d, err := measureRanking(labels, scores)
		if err != nil {
			return nil, nil, Detection{}, err
		}
		if d.AveragePrecision > best.AveragePrecision {
			key, counts, best = candidate, scores, d
		}
	}
	return key, counts, best, nil
}
