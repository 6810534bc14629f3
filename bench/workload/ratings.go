package workload

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/kernel"
)

// Ratings generates users' film ratings, from 1 to 5 in steps of a half. A rating is the sum of a global mean, a user
// effect, a film effect, their interaction, and noise. The zero value is ready to use, with any seed.
type Ratings struct {
	Seed uint64
	// Users and Items are the numbers of users and films; 0 means 100,000 and 20,000.
	Users, Items int
}

// RatingNoise is the standard deviation of the noise in a rating before it is rounded and clipped. No model can have a
// smaller error.
const RatingNoise = 0.7

const tastes = 4

// Schema returns the columns: user and item (int64), ts (timestamp, one row per millisecond), and rating (float64).
func (g *Ratings) Schema() *arrow.Schema {
	return arrow.NewSchema([]arrow.Field{
		{Name: "user", Type: arrow.PrimitiveTypes.Int64},
		{Name: "item", Type: arrow.PrimitiveTypes.Int64},
		{Name: "ts", Type: arrow.FixedWidthTypes.Timestamp_ms},
		{Name: "rating", Type: arrow.PrimitiveTypes.Float64},
	}, nil)
}

// Rating is one row of Ratings.
type Rating struct {
	User, Item int64
	Rating     float64
}

// Row computes a row.
func (g *Ratings) Row(row int64) Rating {
	users, items := g.Users, g.Items
	if users == 0 {
		users = 100_000
	}
	if items == 0 {
		items = 20_000
	}
	key := tidemill.Mix(g.Seed ^ tidemill.Mix(uint64(row)+1))
	// Users and items are drawn log-uniformly, so a few are frequent and most are rare.
	zipf := func(n, count int) int {
		return min(count-1, int(kernel.Exp(uniformRandomForRow(key, n)*kernel.Log(float64(count)+1)))-1)
	}
	user, item := zipf(0, users), zipf(1, items)
	score := 3.5 + 0.4*normalFromHash(g.Seed, 1, 0, user) + 0.5*normalFromHash(g.Seed, 1, 1, item)
	for d := range tastes {
		score += 0.25 * normalFromHash(g.Seed, 2+d, 0, user) * normalFromHash(g.Seed, 2+d, 1, item)
	}
	noise := (uniformRandomForRow(key, 2) + uniformRandomForRow(key, 3) + uniformRandomForRow(key, 4) - 1.5) * 2 // this sum has standard deviation 1
	score += RatingNoise * noise
	return Rating{int64(user), int64(item), min(5, max(1, float64(int(2*score+0.5))/2))}
}

// Rows returns 0, because the stream is endless.
func (g *Ratings) Rows() int64 { return 0 }

// Read returns rows [first, first+n); the caller releases it.
func (g *Ratings) Read(first int64, n int) (arrow.RecordBatch, error) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, g.Schema())
	defer b.Release()
	b.Reserve(n)
	for i := range int64(n) {
		row := g.Row(first + i)
		b.Field(0).(*array.Int64Builder).Append(row.User)
		b.Field(1).(*array.Int64Builder).Append(row.Item)
		b.Field(2).(*array.TimestampBuilder).Append(arrow.Timestamp(Start + first + i))
		b.Field(3).(*array.Float64Builder).Append(row.Rating)
	}
	return b.NewRecordBatch(), nil
}
