package modelfile

import (
	"errors"
	"math"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestPredict(t *testing.T) {
	ctx := t.Context()
	m, err := Load(ctx, "testdata/fraud.tidemill")
	if err != nil {
		t.Fatal(err)
	}
	for text, row := range map[string]Row{
		"aggregates are missing: card_1h": {"card": "c1", "amount": 1},
		"inputs are missing: amount":      {"card": "c1", "card_1h": 1},
		`input "amount"`:                  {"card": "c1", "card_1h": 1, "amount": "much"},
		`column "amount"`:                 {"card": "c1", "card_1h": 1, "amount": math.Inf(1)},
		`"card" twice`:                    {"card": "c1", "Card": "c2"},
	} {
		if _, err := m.Predict(ctx, row); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), text) {
			t.Errorf("%v: error %v, want %s", row, err, text)
		}
	}
	row := Row{"card": "c1", "card_1h": 2, "amount": nil}
	want, err := m.Predict(ctx, row)
	if err != nil {
		t.Fatal(err)
	}
	n := m.about.MaxRows + 1
	many := slices.Repeat([]Row{{"CARD": "c1", "card_1h": 2, "amount": math.NaN(), "unused": 1}}, n)
	var callers sync.WaitGroup
	for range 2 * maxConcurrent {
		callers.Go(func() {
			if got, err := m.Predict(ctx, many...); err != nil || !reflect.DeepEqual(got, slices.Repeat(want, n)) {
				t.Errorf("%d rows are not all %v: %v", len(got), want, err)
			}
		})
	}
	callers.Wait()
	m.Close()
	if _, err := m.Predict(ctx, row); err == nil {
		t.Error("a closed model predicts")
	}
}

func TestImportsNoBroker(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"nats-io", "franz-go", "memberlist"} {
		if strings.Contains(string(out), name) {
			t.Errorf("the package depends on %s", name)
		}
	}
}
