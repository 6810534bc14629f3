package series

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
)

func TestDistanceClasses(t *testing.T) {
	for distance := int64(1); distance <= maxDistance; distance++ {
		class := DistanceClass(distance)
		if first, next := firstDistanceOfClass(class), firstDistanceOfClass(class+1); distance < first || distance >= next {
			t.Fatalf("distance %d has class %d, which spans %d to %d", distance, class, first, next-1)
		}
	}
}

// The near columns are those of a row whose origin is the newest label, and need only the steps that ForEachInputStepRange lists.
func TestNearColumns(t *testing.T) {
	hourly := tidemill.Span{Time: time.Hour}
	l := SimpleForecastsOf(&tidemill.Spec{
		Label:  tidemill.LabelSpec{Column: "y", Delay: tidemill.Delay{Time: 60 * time.Hour}},
		Series: tidemill.SeriesSpec{Step: hourly, Periods: DefaultPeriods(hourly)},
	})
	at, all, listed := StepAndOrigin{Step: 3000, Origin: 2940}, labelsByStep{}, labelsByStep{}
	for step := range at.Step {
		if step%7 != 3 {
			all[step] = math.Sin(float64(step))
		}
	}
	l.ForEachInputStepRange(at, func(first, last int64) {
		for step := first; step <= last; step++ {
			if label, ok := all[step]; ok {
				listed[step] = label
			}
		}
	})
	got, want := make([]float64, len(l.NearColumnNames())), make([]float64, len(l.NearColumnNames()))
	for distance := int64(1); distance <= 60; distance++ {
		origin := at.Step - distance
		if origin%7 == 3 {
			origin--
		}
		if found := l.ForecastNear(got, new(Scratch), at, listed, distance); found != (origin > at.Origin) {
			t.Fatalf("at the distance %d, ForecastNear reports %v", distance, found)
		} else if !found {
			continue
		}
		l.Forecast(want, new(Scratch), StepAndOrigin{Step: at.Step, Origin: origin}, all)
		want[l.ForecastCount()+Distance] = float64(at.Step - origin)
		if slices.Compare(got, want) != 0 {
			t.Fatalf("at the distance %d, the columns are\n%v, want\n%v", distance, got, want)
		}
		if trained := l.TrainingDistance(7, distance); trained < 1 || trained >= 60 {
			t.Fatalf("a row is trained for the distance %d", trained)
		}
	}
}
