package gatebench

import (
	"math"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/tidemill/tidemill"
)

// scenarios returns the cases of RunScenarios. rules/rules.go names the rule that each one needs.
func scenarios() ([]scenario, error) {
	power, err := readExampleCSV("power/elec2.csv.gz")
	if err != nil {
		return nil, err
	}
	prices := func(name string) *sparseInputStream {
		s := encodeElec2(power)
		s.name = name
		return s
	}
	steady := func(name string, rows int, rate float64) *sparseInputStream {
		return knownEffectsConfig{name: name, rows: rows, seed: 31, rate: rate, signal: 1.5}.generateStream()
	}
	settling := func(name string) *sparseInputStream { // the meaning of the inputs flips at first, and in the last rows of the backlog
		s := steady(name, 12_000, 0.5)
		for _, first := range []int{1000, 3000, 5000} {
			invertLabels(s, first, first+1000)
		}
		return invertLabels(s, 9940, 10_000)
	}
	slow, fast := optimizer{true, 0.2}, optimizer{false, 0.3}
	rows := func(n int64) tidemill.Delay { return tidemill.Delay{Rows: n} }
	backfill := tidemill.Range{First: 15_000, Next: 25_000}

	return []scenario{
		{sparseInputStream: prices("live-prices"), opt: fast, every: 500, live: true},
		{sparseInputStream: levelShiftStream("live-levels", 30_000), opt: optimizer{false, 0.1}, every: 500, live: true},
		{sparseInputStream: levelShiftStream("live-gaps", 30_000), opt: optimizer{false, 0.02}, every: 100, live: true, gaps: true},
		{sparseInputStream: rareWrongLabelStream("wrong-labels", 40_000), opt: optimizer{true, 3}, every: 500},
		{sparseInputStream: steady("live-damage", 30_000, 0.3), opt: slow, every: 1000, live: true, damaged: []int{15_500}},
		{sparseInputStream: steady("nightly-damage", 30_000, 0.3), opt: slow, every: 1000, live: true, batch: 5000, damaged: []int{14_990}},

		{sparseInputStream: burstyLabelStream("delay-bursts", 40_000), opt: fast, every: 250, live: true, delay: rows(1000)},
		{sparseInputStream: prices("delay-prices"), opt: slow, every: 250, live: true, delay: rows(1000)},
		{sparseInputStream: invertLabels(steady("delay-bad-hours", 40_000, 0.3), 20_000, 20_400), opt: slow, every: 1000, live: true, delay: rows(4000)},

		{sparseInputStream: invertLabels(steady("backlog-bad-end", 12_000, 0.3), 9850, 9900), opt: slow, backlog: 10_000, ends: true},
		{sparseInputStream: invertLabels(steady("backlog-delay", 12_000, 0.3), 9400, 10_000), opt: optimizer{true, 0.1}, every: 125, backlog: 10_000, ends: true, delay: rows(500)},
		{sparseInputStream: settling("backlog-forever"), opt: slow, backlog: 10_000, ends: true, delay: tidemill.Delay{Forever: true}},
		{sparseInputStream: eightClassTextStream("new-classes", classesUntilRow{5000, 0, 2}, classesUntilRow{5700, 2, 5}, classesUntilRow{9000, 0, 5}, classesUntilRow{9700, 5, 8}), opt: optimizer{true, 0.5}, backlog: 10_000, ends: true},
		{sparseInputStream: eightClassTextStream("late-classes", classesUntilRow{27_000, 0, 2}, classesUntilRow{29_480, 2, 8}, classesUntilRow{30_000, 0, 2}), opt: optimizer{true, 0.2}, backlog: 30_000, ends: true},
		{sparseInputStream: heavyTailStream("small-table"), opt: optimizer{true, 0.5}, backlog: 60, ends: true},
		{sparseInputStream: invertLabels(steady("backfill", 40_000, 0.3), 15_000, 25_000), opt: optimizer{false, 0.01}, every: 1000, live: true, old: backfill},

		{sparseInputStream: roomOccupancyStream("weekend", 9), opt: optimizer{true, 0.5}, every: 200, live: true},
		{sparseInputStream: zeroLabelsPeriodically(steady("waves", 60_000, 0.02), 4000, 7000), opt: slow, every: 500, live: true},
		labelOutageScenario(steady("outage", 20_000, 0.3), slow, 10_000, 15_000),
		labelOutageScenario(steady("outage-rare", 100_000, 0.02), slow, 40_000, 80_000),
		labelOutageScenario(roomOccupancyStream("outage-office", 5), optimizer{true, 0.5}, 720+500, 5*720),
	}, nil

}

// heavyTailStream returns a stream of amounts with a heavy tail, about which the inputs say nothing. With about one seed in ten,
// such as this one, a model of the first 60 rows seems to beat the baseline.
func heavyTailStream(name string) *sparseInputStream {
	s, rng := newSparseInputStream(name), rand.New(rand.NewPCG(37, 40))
	s.regression = true
	for range 4000 {
		for k := range 3 {
			s.addNumberToRow(k, rng.NormFloat64())
		}
		s.endRow(math.Exp(rng.NormFloat64()))
	}
	return s
}

// labelOutageScenario returns a job whose topic has the label 0 in the rows [first, next).
func labelOutageScenario(s *sparseInputStream, opt optimizer, first, next int) scenario {
	truth := slices.Clone(s.labels)
	clear(s.labels[first:next])
	return scenario{sparseInputStream: s, opt: opt, every: 200, live: true, truth: truth}
}

// invertLabels inverts the binary labels of the rows [first, next).
func invertLabels(s *sparseInputStream, first, next int) *sparseInputStream {
	for i := first; i < next; i++ {
		s.labels[i] = 1 - s.labels[i]
	}
	return s
}

// zeroLabelsPeriodically sets the labels to 0 in each period, from the given row of the period on.
func zeroLabelsPeriodically(s *sparseInputStream, from, period int) *sparseInputStream {
	for i := range s.labels {
		if i%period >= from {
			s.labels[i] = 0
		}
	}
	return s
}

// rareWrongLabelStream returns a stream whose inputs decide the label, except that one label in 2,000 is wrong.
func rareWrongLabelStream(name string, rows int) *sparseInputStream {
	s, rng := newSparseInputStream(name), rand.New(rand.NewPCG(36, 1))
	for range rows {
		kind := rng.IntN(4)
		s.addNumberToRow(0, 4*float64(2*(kind%2)-1))
		s.addCategoryToRow(1, strconv.Itoa(kind))
		s.endRow(boolToFloat(kind%2 == 1 != (rng.IntN(2000) == 0)))
	}
	return s
}

// burstyLabelStream returns a stream whose labels come in runs, and whose inputs say nothing. A model that repeats the last labels
// looks good on the next row, and is useless a little later.
func burstyLabelStream(name string, rows int) *sparseInputStream {
	s, rng, on := newSparseInputStream(name), rand.New(rand.NewPCG(32, 1)), false
	for range rows {
		on = on != (rng.IntN(100) == 0)
		s.addCategoryToRow(0, strconv.Itoa(rng.IntN(5)))
		s.endRow(boolToFloat(on != (rng.IntN(20) == 0)))
	}
	return s
}

// levelShiftStream returns a time series whose level wanders and sometimes jumps, so that neighbouring rows fail together.
func levelShiftStream(name string, rows int) *sparseInputStream {
	s, rng, level := newSparseInputStream(name), rand.New(rand.NewPCG(33, 1)), 0.0
	s.regression = true
	for range rows {
		level = 0.995*level + 0.05*rng.NormFloat64()
		if rng.IntN(300) == 0 {
			level = 2 * rng.NormFloat64()
		}
		x := rng.NormFloat64()
		s.addNumberToRow(0, x)
		s.endRow(level + 0.3*x + 0.1*rng.NormFloat64())
	}
	return s
}

// A classesUntilRow gives the rows before the row number until the classes [first, next).
type classesUntilRow struct{ until, first, next int }

// eightClassTextStream returns a stream of short texts whose classes follow the ranges. It ends with 2,000 rows of all classes.
func eightClassTextStream(name string, ranges ...classesUntilRow) *sparseInputStream {
	s, rng := newSparseInputStream(name), rand.New(rand.NewPCG(34, 1))
	s.classes = 8
	ranges = append(ranges, classesUntilRow{ranges[len(ranges)-1].until + 2000, 0, 8})
	for i := range ranges[len(ranges)-1].until {
		r := ranges[slices.IndexFunc(ranges, func(r classesUntilRow) bool { return i < r.until })]
		class := r.first + rng.IntN(r.next-r.first)
		for range 4 {
			word := "common" + strconv.Itoa(rng.IntN(50))
			if rng.IntN(3) == 0 {
				word = strconv.Itoa(10*class + rng.IntN(10))
			}
			s.addCategoryToRow(0, word)
		}
		s.endRow(float64(class))
	}
	return s
}

// roomOccupancyStream returns whether a room is in use, every two minutes from a Monday on. It is empty at night and at weekends,
// and the sun makes Sunday as bright as a working day.
func roomOccupancyStream(name string, days int) *sparseInputStream {
	s, rng := newSparseInputStream(name), rand.New(rand.NewPCG(35, 1))
	for minute := 0; minute < days*1440; minute += 2 {
		day, hour := minute/1440%7, float64(minute%1440)/60
		busy := boolToFloat(day < 5 && 8 <= hour && hour < 18 && (minute%60 < 50 && rng.IntN(10) > 0))
		sun := max(0, math.Sin((hour-6)*math.Pi/12)) * (1 + 5*boolToFloat(day == 6))
		s.addNumberToRow(0, sun+4*busy+0.2*rng.NormFloat64()-2)
		s.addNumberToRow(1, busy+0.7*rng.NormFloat64())
		s.endRow(busy)
	}
	return s
}
