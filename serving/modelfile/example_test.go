package modelfile_test

import (
	"context"
	"fmt"
	"time"

	"github.com/tidemill/tidemill/serving/modelfile"
)

func Example() {
	ctx := context.Background()
	m, err := modelfile.Load(ctx, "testdata/fraud.tidemill")
	if err != nil {
		panic(err)
	}
	defer m.Close()
	p, err := m.Predict(ctx, modelfile.Row{"card": "c1", "amount": 12.5, "card_1h": 3})
	if err != nil {
		panic(err)
	}
	fmt.Printf("%s %v: class %s has probability %.2f\n", m.Name(), m.Columns(), m.Classes()[1], p[0][0])
	// Output: fraud [card amount card_1h ts]: class 1 has probability 0.96
}

// The model counts a card's payments within an hour. Replay computes that count from the rows.
func ExampleModel_Replay() {
	ctx := context.Background()
	m, err := modelfile.Load(ctx, "testdata/fraud.tidemill")
	if err != nil {
		panic(err)
	}
	defer m.Close()
	now := time.Now()
	p, err := m.Replay(ctx,
		modelfile.Row{"ts": now.Add(-9 * time.Minute), "card": "c1", "amount": 12.5},
		modelfile.Row{"ts": now.Add(-5 * time.Minute), "card": "c1", "amount": 12.5},
		modelfile.Row{"ts": now, "card": "c1", "amount": 12.5},
	)
	fmt.Printf("%.2f %v\n", p, err)
	// Output: [[0.00] [0.04] [0.96]] <nil>
}
