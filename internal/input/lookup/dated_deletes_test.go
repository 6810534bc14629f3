package lookup

import (
	"bytes"
	"fmt"
	"math"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
)

// The times are whole days in Unix seconds. A key is deleted at noon, and then inserted and updated on the same day.
func TestRowsAfterADatedDelete(t *testing.T) {
	const midnight, noon = 1772323200, 1772366400000
	number := arrow.PrimitiveTypes.Int64
	schema := schemaOf("id", number, "at", number, "v", number, DeletedColumn, arrow.FixedWidthTypes.Boolean, DeletedAtColumn, number)
	def := Definition{Keys: []string{"id"}, Time: "at", Columns: []string{"v"}}
	table := must(NewTable(def, schema))
	for i, values := range []string{`"v": 1`, fmt.Sprintf(`"__deleted": true, "__deleted_at": %d`, int64(noon)), `"v": 2`, `"v": 3`} {
		batch := batchOf(t, schema, fmt.Sprintf(`{"id": 1, "at": %d, %s}`, midnight, values))
		if err := table.Add(batch, Origin{}); err != nil {
			t.Fatal(err)
		}
		table.pruneTo(Floor{math.MaxInt64, math.MaxInt64}, 0)
		var stored bytes.Buffer
		if err := table.Snapshot(Position{}).Write(&stored); err != nil {
			t.Fatal(err)
		}
		table = must(NewTable(def, schema))
		if err := must(ReadCheckpoint(&stored)).Fill(table, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		r := table.newestRow(HashKeys(batch.Columns()[:1], 1)[0])
		if r.has(flagDeleted) != (i == 1) || (r.time() == noon) != (i > 0) || table.hasBarriers != (i > 0) {
			t.Errorf("after %s, the newest row is %q at %d", values, r, r.time())
		}
		if i != 1 && r.values() != string(appendValue(nil, batch.Column(2), 0)) {
			t.Errorf("after %s, the newest row has other values", values)
		}
	}
}
