package oipclient

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/tensor"
)

// Contributions say what each column of the model adds to each row's score: the log-odds of a probability, those of each class relative to the mean over
// classes, or the number itself.
type Contributions struct {
	Columns []string
	Values  []float64 // [rows × columns+1 × outputs]; the last ones of a row are the base value
	// Classes are the labels in the order of the outputs, or the negative and the positive one of a binary model. They are nil for
	// regression, and from a replica of an earlier release.
	Classes []string
	// Background is "recent" if rows were compared with a sample of recent rows, and "probes" if with the version's probe rows.
	Background string
}

// Contributing is the output that has them.
const Contributing = "contributions"

const wordsOutput = "word_contributions"

// Detail says which contributions Explain asks for. Each level includes the one before it.
type Detail int

// Levels of Detail.
const (
	NoDetail Detail = iota
	OfColumns
	OfWords
)

// A Word is the contribution of one word of a text, compared with the same row and an empty text.
type Word struct {
	Column string `json:"column"`
	Word   string `json:"word"`
	Value  any    `json:"contribution"` // a float64, or a []any with one for each class
}

// decodeWords reads the output wordsOutput.
func decodeWords(raw []byte, rows int) ([][]Word, error) {
	column, err := tensor.Decode("BYTES", raw, "", rows)
	if err != nil {
		return nil, err
	}
	defer column.Release()
	out := make([][]Word, rows)
	for i := range out {
		if err := json.Unmarshal([]byte(column.ValueStr(i)), &out[i]); err != nil {
			return nil, fmt.Errorf("the contributions of words: %v: %w", err, tidemill.ErrCorrupt)
		}
	}
	return out, nil
}

// newContributions reads the output Contributing.
func newContributions(parameter func(name string) string, raw []byte, rows, outputs int) (*Contributions, error) {
	c := &Contributions{Background: parameter("background")}
	if err := json.Unmarshal([]byte(parameter("columns")), &c.Columns); err != nil {
		return nil, fmt.Errorf("the columns of contributions: %v: %w", err, tidemill.ErrCorrupt)
	}
	if classes := parameter("classes"); classes != "" {
		if err := json.Unmarshal([]byte(classes), &c.Classes); err != nil || len(c.Classes) != max(2, outputs) {
			return nil, fmt.Errorf("the classes of contributions are %s: %w", classes, tidemill.ErrCorrupt)
		}
	}
	if want := 8 * rows * (len(c.Columns) + 1) * outputs; len(raw) != want {
		return nil, fmt.Errorf("%d bytes of contributions, not %d: %w", len(raw), want, tidemill.ErrCorrupt)
	}
	for ; len(raw) > 0; raw = raw[8:] {
		c.Values = append(c.Values, math.Float64frombits(binary.LittleEndian.Uint64(raw)))
	}
	return c, nil
}
