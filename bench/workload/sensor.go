package workload

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Sensor generates readings of machines. Each reading has channels that vary by machine and time of day, and are
// occasionally missing. Its load is a function of the channels, the machine and the time of day, plus noise. The zero
// value is ready to use, with any seed.
type Sensor struct {
	Seed uint64
	// Machines is the number of machines; 0 means 500.
	Machines int
}

// Channels is the number of numeric inputs in a reading, not counting the load.
const Channels = 8

// SensorNoise is the standard deviation of the noise in a load. No model can have a smaller error.
const SensorNoise = 0.5

// sensorHour is the number of rows per hour of event time.
const sensorHour = 10_000

// Schema returns the columns: machine (int64), ts (timestamp, sensorHour rows per hour), x1 … x8 (float64, nullable),
// and load (float64).
func (g *Sensor) Schema() *arrow.Schema {
	fields := []arrow.Field{{Name: "machine", Type: arrow.PrimitiveTypes.Int64}, {Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms}}
	for i := range Channels {
		fields = append(fields, arrow.Field{Name: fmt.Sprintf("x%d", i+1), Type: arrow.PrimitiveTypes.Float64, Nullable: true})
	}
	return arrow.NewSchema(append(fields, arrow.Field{Name: "load", Type: arrow.PrimitiveTypes.Float64}), nil)
}

// Reading is one row of Sensor. A channel has no value if its entry in Missing is true.
type Reading struct {
	Machine int64
	X       [Channels]float64
	Missing [Channels]bool
	Load    float64
}

// Row computes a row into dst.
func (g *Sensor) Row(row int64, dst *Reading) {
	machines := g.Machines
	if machines == 0 {
		machines = 500
	}
	key := tidemill.Mix(g.Seed ^ tidemill.Mix(uint64(row)+1))
	m := int(uniformRandomForRow(key, 0) * float64(machines))
	dst.Machine = int64(m)
	day := kernel.CosPi(float64(row%(24*sensorHour)) / (12 * sensorHour))
	dst.Load = 10 + 1.5*day + 2*normalFromHash(g.Seed, 1, 0, m)
	for i := range dst.X {
		z := (uniformRandomForRow(key, 100+i) + uniformRandomForRow(key, 200+i) + uniformRandomForRow(key, 300+i) - 1.5) * 2
		dst.X[i] = normalFromHash(g.Seed, 2, i, m) + 0.5*day*float64(i%3) + z
		dst.Load += normalFromHash(g.Seed, 3, i, 0) * dst.X[i]
		dst.Missing[i] = uniformRandomForRow(key, 400+i) < 0.02
	}
	noise := (uniformRandomForRow(key, 1) + uniformRandomForRow(key, 2) + uniformRandomForRow(key, 3) - 1.5) * 2
	dst.Load += SensorNoise * noise
}

// Rows returns 0, because the stream is endless.
func (g *Sensor) Rows() int64 { return 0 }

// Read returns rows [first, first+n); the caller releases it.
func (g *Sensor) Read(first int64, n int) (arrow.RecordBatch, error) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, g.Schema())
	defer b.Release()
	b.Reserve(n)
	var row Reading
	for i := range int64(n) {
		g.Row(first+i, &row)
		b.Field(0).(*array.Int64Builder).Append(row.Machine)
		b.Field(1).(*array.TimestampBuilder).Append(arrow.Timestamp(Start + (first+i)*3_600_000/sensorHour))
		for j, x := range row.X {
			f := b.Field(2 + j).(*array.Float64Builder)
			if row.Missing[j] {
				f.AppendNull()
			} else {
				f.Append(x)
			}
		}
		b.Field(2 + Channels).(*array.Float64Builder).Append(row.Load)
	}
	return b.NewRecordBatch(), nil
}
