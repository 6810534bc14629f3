package autospec

import "github.com/apache/arrow-go/v18/arrow"

// Counting lists columns of whole numbers that rise with every row.
func Counting(schema *arrow.Schema, rows []arrow.RecordBatch) []string {
	var out []string
	for _, f := range schema.Fields() {
		if c := read(f, rows); c.kind == number {
			if facts := c.factsOf(nil); facts.numbersRows(f.Name, 0) {
				out = append(out, f.Name)
			}
		}
	}
	return out
}

// Values returns how many different values the label has; more than mostLabels are not told apart.
func (l *Labels) Values() int { return len(l.counts) }
