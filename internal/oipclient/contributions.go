package oipclient

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
)

// Contributions say what each column of the model adds to each row's score: the log-odds of a probability, those of each class relative to the mean over
// classes, or the number itself.
type Contributions struct {
	Columns []string
	Values  []float64 // [rows × columns+1 × outputs]; the last ones of a row are the base value
}

// Contributing is the output that has them.
const Contributing = "contributions"

// newContributions reads the output of that name, whose parameter has the columns.
func newContributions(columns string, raw []byte, rows, outputs int) (*Contributions, error) {
	c := &Contributions{}
	if err := json.Unmarshal([]byte(columns), &c.Columns); err != nil {
		return nil, fmt.Errorf("the columns of contributions: %v: %w", err, tidemill.ErrCorrupt)
	}
	if want := 8 * rows * (len(c.Columns) + 1) * outputs; len(raw) != want {
		return nil, fmt.Errorf("%d bytes of contributions, not %d: %w", len(raw), want, tidemill.ErrCorrupt)
	}
	for ; len(raw) > 0; raw = raw[8:] {
		c.Values = append(c.Values, math.Float64frombits(binary.LittleEndian.Uint64(raw)))
	}
	return c, nil
}

// prediction is the output that every version has.
