package predict

import (
	"context"
	"encoding/csv"
	"errors"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/oipclient"
	"github.com/tidemill/tidemill/internal/stream/source/file"
)

func FuzzTypedRows(f *testing.F) {
	f.Add("a=1,b=2", "a=3")
	f.Add(`a="x,y"`, `"b=x,y"`)
	f.Add("a", "=1")
	f.Add(`{"a": 1}`, `{"b": "x"}`)
	f.Fuzz(func(t *testing.T, one, two string) {
		r, format, err := encodeRowFlagValues([]string{one, two})
		if err != nil {
			if !errors.Is(err, tidemill.ErrInvalid) {
				t.Fatalf("%v is not ErrInvalid", err)
			}
			return
		}
		if format == file.JSONL { // JSON rows need no check here, because the JSON reader validates them
			return
		}
		// The result must be CSV whose rows are as long as its header.
		if _, err := csv.NewReader(r).ReadAll(); err != nil && !strings.Contains(one+two, "\r") {
			t.Fatal(err)
		}
	})
}

// unready is a serving node without a version. It cancels the caller's context on the first request.
type unready struct {
	grpc.ClientConnInterface
	giveUp func()
}

func (u unready) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	u.giveUp()
	return fmt.Errorf("model stars has no published version yet: %w", tidemill.ErrNotReady)
}

func TestReportsThatItWaits(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	var errs strings.Builder
	o := &Options{Console: display.Console{Note: func(text string) { errs.WriteString(text + "\n") }}}
	q := &modelSession{Options: o, client: oipclient.New(unready{giveUp: giveUp}), model: "stars"}
	err := q.loadColumnTypes(ctx)
	if err == nil || errs.String() != "model stars has no published version yet: not ready; waiting for at most 20s\n" {
		t.Errorf("predict says %q, %v", errs.String(), err)
	}
}
