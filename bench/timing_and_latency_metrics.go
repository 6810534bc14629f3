package bench

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/tidemill/tidemill/bench/report"
	"github.com/tidemill/tidemill/internal/system/process"
)

// wallAndCPUTime is the wall time and CPU time of an operation.
type wallAndCPUTime struct {
	seconds float64
	cpu     float64 // CPU seconds of the whole process; 0 if unknown
}

// measureWallAndCPUTime runs f and returns its wall time and CPU time.
func measureWallAndCPUTime(f func() error) (wallAndCPUTime, error) {
	cpu, start := process.CPUSeconds(), time.Now()
	err := f()
	return wallAndCPUTime{time.Since(start).Seconds(), process.CPUSeconds() - cpu}, err
}

// metrics returns the throughput and the time per item, for n items. unit names the items, as in "rows".
func (c wallAndCPUTime) metrics(n int64, unit string) map[string]float64 {
	m := map[string]float64{"ns/op": c.seconds * 1e9 / float64(n), unit + "/s": float64(n) / c.seconds}
	if c.cpu > 0 {
		m["cpu-ns/op"] = c.cpu * 1e9 / float64(n)
	}
	return m
}

// repetitionsOrDefault returns n, or the default of 3 repetitions if n is not positive.
func repetitionsOrDefault(n int) int {
	if n < 1 {
		return 3
	}
	return n
}

// latencyMetrics returns the median, 99th percentile and maximum of took, converted from seconds to milliseconds. It returns
// an empty map if took is empty.
func latencyMetrics(took []float64, prefix string) map[string]float64 {
	if len(took) == 0 {
		return map[string]float64{}
	}
	return map[string]float64{
		prefix + "p50-ms": 1e3 * report.Median(took), prefix + "p99-ms": 1e3 * report.Quantile(took, 0.99), prefix + "max-ms": 1e3 * report.Quantile(took, 1),
	}
}

// mergeMetrics adds the metrics of others to m and returns it.
func mergeMetrics(m map[string]float64, others ...map[string]float64) map[string]float64 {
	for _, o := range others {
		maps.Copy(m, o)
	}
	return m
}

// plotSeriesOfMedians returns a series with the median of the given unit for each name. x holds the corresponding X values and may
// be nil. Names without a result are omitted.
func plotSeriesOfMedians(r *report.Report, series string, names []string, x []float64, unit string) report.Series {
	s := report.Series{Name: series}
	for i, n := range names {
		if v := r.Median(n, unit); !math.IsNaN(v) {
			s.Y = append(s.Y, v)
			if x != nil {
				s.X = append(s.X, x[i])
			}
		}
	}
	return s
}

// wrapContextError returns ctx's error with the given description as its prefix, or nil if ctx has not ended.
func wrapContextError(ctx context.Context, what string) error {
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("%s: %w", what, err)
	}
	return nil
}

// setDefaultIfEmpty sets an empty list to its default.
func setDefaultIfEmpty[T any](v *[]T, def ...T) {
	if len(*v) == 0 {
		*v = def
	}
}

// allPositive reports whether all numbers are above 0.
func allPositive(v []int) bool { return !slices.ContainsFunc(v, func(n int) bool { return n < 1 }) }
