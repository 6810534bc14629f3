package rows

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/testrun"
	"github.com/tidemill/tidemill/internal/job/spec"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

const meterJob = `model: m
stream: {topic: t}
time: {column: ts}
label: {column: watts, type: regression, delay: 10m}
series: {by: [meter], step: 1m, periods: [1h]}
features: [{column: meter}, {column: volts}]
`

// meterStream describes steady readings, one per meter and minute. In the last 1,000 rows, volts is a thousand times too large.
type meterStream struct {
	meters, minutes int
	season          float64 // amplitude of the hourly cycle, in standard deviations of the noise
}

// driftingColumns returns the input columns that raise an alarm.
func (m meterStream) driftingColumns(t *testing.T) map[string]bool {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	rng := rand.New(rand.NewPCG(1, 1))
	text := []byte("ts,meter,volts,watts\n")
	for minute := range m.minutes {
		at := time.Date(2026, 3, 2, 0, minute, 0, 0, time.UTC).Format(time.RFC3339)
		for meter := range m.meters {
			watts := float64(meter+1) * (10 + m.season*math.Sin(2*math.Pi*float64(minute)/60) + rng.NormFloat64())
			volts := 230 + rng.NormFloat64()
			if minute >= m.minutes-1000/m.meters {
				volts *= 1000
			}
			text = fmt.Appendf(text, "%s,m%d,%.2f,%.2f\n", at, meter, volts, watts)
		}
	}
	rows, err := file.OpenRows("meters.csv", bytes.NewReader(text), file.Options{Format: file.CSV})
	check(err)
	defer rows.Close()
	doc, err := spec.Parse([]byte(meterJob), "job")
	check(err)
	check(doc.CheckColumns(rows.Schema()))

	r := New(Config{Logger: slog.New(slog.DiscardHandler), Alarmed: func() {}})
	r.Spec, r.Parts = *doc.Spec, 1
	r.plan, r.windows, err = model.CompileFeaturesAndWindows(&r.Spec, rows.Schema())
	check(err)
	pages, columns := r.windows.Pages(), map[string]bool{}
	for first := int64(0); ; {
		chunk, err := rows.Next(500)
		if errors.Is(err, io.EOF) {
			return columns
		}
		check(err)
		with, err := r.windows.Batch(pages, chunk.Rows)
		check(err)
		r.MonitorInputDrift(tidemill.Batch{Rows: with, Range: tidemill.Range{First: first, Next: first + with.NumRows()}})
		first += with.NumRows()
		with.Release()
		chunk.Rows.Release()
		for _, notice := range r.Notices() {
			columns[notice.Column] = true
		}
	}
}

// Steady series raise no alarm, although their simple forecasts and their summary wander. An input that breaks does.
func TestDriftOfSeries(t *testing.T) {
	for _, m := range []meterStream{
		{meters: 10, minutes: testrun.SlowSize(t, 1200, 6000), season: 3},
		{meters: 1, minutes: 12_000},
		{meters: 10, minutes: testrun.SlowSize(t, 1200, 6000)},
		{meters: 50, minutes: testrun.SlowSize(t, 300, 1500)},
	} {
		if got := m.driftingColumns(t); len(got) != 1 || !got["volts"] {
			t.Errorf("%+v: alarms for %v, want one for volts", m, got)
		}
	}
}
