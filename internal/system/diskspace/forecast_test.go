package diskspace

import (
	"testing"
	"time"
)

func TestForecast(t *testing.T) {
	const week, capacity = 7 * 24 * time.Hour, 8 << 30
	steady := func(perSecond int64) func(s int64) int64 { return func(s int64) int64 { return perSecond * s } }
	for _, c := range []struct {
		name       string
		bytes      func(seconds int64) int64 // bytes appended so far
		seconds    int64
		hold       time.Duration
		eventSpeed int64
		claims     Claims
		want       string // the forecast and its remedy; "" for none
	}{
		{name: "the week fits", bytes: steady(14_000), seconds: 20, hold: week, eventSpeed: 1},
		{
			name: "the week does not fit", bytes: steady(17_200), seconds: 20, hold: week, eventSpeed: 1,
			want: "the stream will be full in about 6 days: topic t gets 16.8 KiB of rows a second, and pipe p keeps them for 7 days; " +
				"start the stream's node with --max-store 14GiB, on a disk that has the space, or give an external stream as much",
		},
		{name: "too few samples", bytes: steady(17_200), seconds: 10, hold: week, eventSpeed: 1},
		{name: "a replay of past events", bytes: steady(1_000_000), seconds: 60, hold: week, eventSpeed: 1000},
		{name: "one large input", bytes: func(s int64) int64 { return min(1, s/12) << 30 }, seconds: 20, hold: week, eventSpeed: 1},
		{
			name: "a burst every minute", bytes: func(s int64) int64 { return s / 60 * 6 << 20 }, seconds: 200, hold: week, eventSpeed: 1,
			want: "the stream will be full in about 23 hours: topic t gets 102.4 KiB of rows a second, and pipe p keeps them for 7 days; " +
				"start the stream's node with --max-store 85GiB, on a disk that has the space, or give an external stream as much",
		},
		{name: "slow growth without a reader", bytes: steady(10_000), seconds: 20},
		{
			name: "fast growth without a reader", bytes: steady(1 << 20), seconds: 20,
			want: "the stream will be full in about 2 hours: topic t gets 1.0 MiB of rows a second, and no job has read them; " +
				"allow its oldest rows to be deleted when space is needed (tidemill topic t --keep room), or delete it (tidemill delete topic t)",
		},
		{name: "rows that yield", bytes: steady(1 << 20), seconds: 20, claims: Claims{Yields: true}},
		{name: "rows that expire", bytes: steady(1 << 20), seconds: 20, claims: Claims{Keep: KeepLimits{Age: time.Hour}}},
		{name: "a limit on the topic", bytes: steady(1 << 20), seconds: 20, claims: Claims{Keep: KeepLimits{Bytes: 1 << 30}}},
		{name: "a job between two snapshots", bytes: steady(1 << 20), seconds: 30, claims: Claims{Job: "m"}},
		{
			name: "a job that has stopped", bytes: steady(1 << 20), seconds: 1000, claims: Claims{Job: "m"},
			want: "the stream will be full in about 120 minutes: topic t gets 1.0 MiB of rows a second, and job m has yet to train on them or use them for evaluation; " +
				"see why job m is behind (tidemill job m), or let its rows be deleted (tidemill job m cancel, then tidemill topic t --keep room)",
		},
	} {
		var f Forecaster
		got := ""
		for s := int64(0); s <= c.seconds; s += int64(SampleEvery / time.Second) {
			part := Part{Topic: "t", Bytes: c.bytes(s), Messages: s, Appended: s, Claims: c.claims}
			holds := map[string]Hold{"t": {Pipe: "p", For: c.hold, EventMillis: 1 + 1000*s*c.eventSpeed}}
			got = ""
			if forecast, fills := f.Step(time.Unix(s, 0), []Part{part}, holds, capacity); fills {
				got = forecast.String() + "; " + forecast.Remedy()
			}
		}
		if got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

// The advice covers a topic that was created between two samples, and does not follow the lag with which a pipe reports its event time.
func TestFirstAdviceIsComplete(t *testing.T) {
	const week, perSecond = 7 * 24 * time.Hour, 1000
	var f Forecaster
	var got Forecast
	for i, eventSeconds := range []int64{100, 105, 108, 115} {
		s := int64(5 * i)
		hold := Hold{Pipe: "p", For: week, EventMillis: 1000 * eventSeconds}
		parts := []Part{{Topic: "events", Bytes: perSecond * s, Messages: s, Appended: s}}
		if i > 0 {
			parts = append(parts, Part{Topic: "labels", Bytes: perSecond * s, Messages: s, Appended: s})
		}
		got, _ = f.Step(time.Unix(s, 0), parts, map[string]Hold{"events": hold, "labels": hold}, 1<<20)
	}
	if want := int64(2 * perSecond * week.Seconds() * 100 / easeTo); got.Needed != want {
		t.Errorf("needed %d bytes, want %d", got.Needed, want)
	}
}

func TestForecasterForgetsOldSamples(t *testing.T) {
	var f Forecaster
	for s := int64(0); s < 3*3600; s += 5 {
		f.Step(time.Unix(s, 0), nil, nil, 1)
	}
	if len(f.samples) > 1000 {
		t.Errorf("%d samples", len(f.samples))
	}
}
