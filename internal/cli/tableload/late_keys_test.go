package tableload

import (
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/stream/source/file"
)

func TestLateKeyOfLog(t *testing.T) {
	log := strings.NewReader(strings.Repeat("a=1 b=2\n", 20) + "a=1 err=refused\n")
	table, err := Read(t.Context(), Config{Files: []string{"app.log"}, Input: log, Read: file.Options{InferRows: 10}})
	if err != nil {
		t.Fatal(err)
	}
	defer table.Close()
	if table.Rows() != 21 || !table.Schema().HasField("err") {
		t.Errorf("%d rows with %v; want 21 with the column err", table.Rows(), table.Schema())
	}
}
