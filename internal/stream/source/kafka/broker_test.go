package kafka_test

import (
	"testing"

	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/kafka"
	"github.com/tidemill/tidemill/internal/stream/source/kafka/brokertest"
	"github.com/tidemill/tidemill/internal/stream/source/sourcetest"
)

// Run the conformance suite on a real broker, which is stricter than the fake.
func TestBrokerConformance(t *testing.T) {
	b := brokertest.Start(t)
	open := func(t *testing.T, mem memory.Allocator) source.Stream {
		s := stream(t, kafka.Config{Spec: arrowSpec([]string{b.Addr}), Mem: mem})
		// The suite expects an empty stream, so delete the topics of earlier tests.
		ctx := within(t)
		names, err := s.Topics(ctx)
		if err != nil {
			t.Fatal(err)
		}
		for _, n := range names {
			if err := s.Delete(ctx, n); err != nil {
				t.Fatal(err)
			}
		}
		return s
	}
	reopen := func(t *testing.T, s source.Stream, mem memory.Allocator) source.Stream {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		b.Kill()
		b.Restart()
		return stream(t, kafka.Config{Spec: arrowSpec([]string{b.Addr}), Mem: mem})
	}
	sourcetest.Run(t, open, sourcetest.Options{Reopen: reopen})
	t.Run("Group", func(t *testing.T) { arrowGroup(t, []string{b.Addr}) })
}
