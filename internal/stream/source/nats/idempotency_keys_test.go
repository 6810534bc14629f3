package nats_test

import (
	"fmt"
	"testing"

	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/stream/source/nats"
)

// A key that is appended concurrently with a LastKey call for its prefix is not mistaken for a damaged message.
func TestLastKeyWhileTheFirstComes(t *testing.T) {
	b := start(t, broker.Config{})
	rows := ids(1)
	defer rows.Release()
	writer := stream(t, connect(t, b), nats.Config{})
	to, err := writer.Create(t.Context(), "keys", 1, rows.Schema())
	if err != nil {
		t.Fatal(err)
	}
	from, err := stream(t, connect(t, b), nats.Config{}).Open(t.Context(), "keys")
	if err != nil {
		t.Fatal(err)
	}
	for i := range 300 {
		prefix, done := fmt.Sprintf("input-%d", i), make(chan error, 1)
		go func() {
			_, err := to.Append(t.Context(), 0, rows, prefix+"/0")
			done <- err
		}()
		for last := ""; last == ""; {
			if last, err = from.LastKey(t.Context(), 0, prefix); err != nil {
				t.Fatal(err)
			}
		}
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}
