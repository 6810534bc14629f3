package file

import (
	"slices"
	"testing"
)

func TestQuantityValues(t *testing.T) {
	for unit, values := range map[baseUnit]map[string]float64{
		inBytes: {
			"3b": 3, "3 bytes": 3, "3kB": 3000, "3MB": 3_000_000, "3 GB": 3_000_000_000, "3TB": 3_000_000_000_000,
			"1.5KiB": 1536, "3MiB": 3_145_728, "3 GiB": 3_221_225_472, "3TiB": 3_298_534_883_328,
		},
		inMilliseconds: {
			"500ns": 0.0005, "250us": 0.25, "250µs": 0.25, "3ms": 3, "-3 ms": -3, "1.5s": 1500, "3sec": 3000, "3 secs": 3000, "3 seconds": 3000,
			"3m": 180_000, "3min": 180_000, "2h": 7_200_000, "1m2.5s": 62_500, "1h 2min": 3_720_000,
		},
		"": {"3": 0, "s": 0, "3kg": 0, "-3kB": 0, "1.2.3MB": 0, "3s5": 0, "MB": 0},
	} {
		for text, want := range values {
			if got, gotUnit := parseQuantity([]byte(text)); got != want || gotUnit != unit {
				t.Errorf("%s is %v %s, want %v %s", text, got, gotUnit, want, unit)
			}
		}
	}
}

// A column is converted if all its values are durations, or all are sizes, and one of them cannot be anything else.
func TestColumnsOfQuantities(t *testing.T) {
	got, err := readLog(t, "x.log", "took=2m size=1KiB way=500m id=12b mixed=1s\ntook=5ms size=0 way=20m id=7b mixed=1kB\n", Options{})
	if want := []string{"120000|1024|500m|12b|1s", "5|0|20m|7b|1kB"}; err != nil || !slices.Equal(got.rows, want) {
		t.Errorf("%q, %v; want %q", got.rows, err, want)
	}
	got, err = readLog(t, "x.log", "a=x took=1s\na=x took=1kB\na=x took=7\n", Options{InferRows: 1})
	if want := []string{"x|1000", "x|7"}; err != nil || !slices.Equal(got.rows, want) || !slices.Equal(got.bad, []int{2}) {
		t.Errorf("%q, bad lines %v, %v; want %q", got.rows, got.bad, err, want)
	}
}
