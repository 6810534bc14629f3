package cli_test

import (
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/joinfiles"
	"github.com/tidemill/tidemill/internal/input/tables"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

func TestJoinedFileBeyondTheMemoryIsRefused(t *testing.T) {
	var text strings.Builder
	text.WriteString("customer,note\n")
	for i := range 20_000 {
		fmt.Fprintf(&text, "%d,%s%d\n", i, strings.Repeat("abc ", 250), i)
	}
	files, err := joinfiles.Parse([]string{write(t, "customers.csv", text.String())}, &file.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer files.Close()
	events := open(t, "y", write(t, "orders.csv", "customer,y\n1,0\n2,1\n"))
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(40 << 20))
	if _, err := files.Infer(t.Context(), events.Set(), ""); !errors.Is(err, tables.ErrTooLarge) {
		t.Errorf("the error is %v", err)
	}
}
