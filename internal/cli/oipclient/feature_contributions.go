package oipclient

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/tensor"
)

// Contributions holds how much each column adds to each row's score. The score is the log-odds for a binary model, each
// class's log-probability relative to the mean over classes for a multiclass model, and the predicted number for
// regression.
type Contributions struct {
	Columns []string
	Values  []float64 // contributions, [rows × columns+1 × outputs]; each row's last entry is the base value
	// Classes holds the class labels in the order of the outputs, or the negative and the positive label of a binary
	// model. It is nil for regression.
	Classes []string
	// Background names the rows that contributions are relative to: "recent" for a sample of recent rows, or "probes"
	// for the few sample rows that are stored with the version.
	Background string
}

// Contributing is the name of the response output that holds the contributions.
const Contributing = "contributions"

const wordsOutput = "word_contributions"

// ContributionDetailLevel selects the contributions that Explain requests. Each level includes the one before it.
type ContributionDetailLevel int

// Levels of ContributionDetailLevel.
const (
	NoDetail ContributionDetailLevel = iota
	OfColumns
	OfWords
)

// A WordContribution is the contribution of one word of a text, compared with the same row and an empty text.
type WordContribution struct {
	Column string `json:"column"`
	Word   string `json:"word"`
	Value  any    `json:"contribution"` // a float64, or a []any with one value per class
}

// decodeWordContributions decodes the response output named by wordsOutput.
func decodeWordContributions(raw []byte, rows int) ([][]WordContribution, error) {
	column, err := tensor.Decode("BYTES", raw, "", rows)
	if err != nil {
		return nil, err
	}
	defer column.Release()
	out := make([][]WordContribution, rows)
	for i := range out {
		if err := json.Unmarshal([]byte(column.ValueStr(i)), &out[i]); err != nil {
			return nil, fmt.Errorf("the contributions of words: %v: %w", err, tidemill.ErrCorrupt)
		}
	}
	return out, nil
}

// decodeContributions decodes the response output named by Contributing.
func decodeContributions(parameter func(name string) string, raw []byte, rows, outputs int) (*Contributions, error) {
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
