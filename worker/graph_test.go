package worker

import (
	"context"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
	"github.com/tidemill/tidemill/internal/system/retry"
)

// A job starts once its store is reachable again after a long outage. In the meantime the worker still processes the
// assignments of other jobs.
func TestGraphFileComesLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		schema, err := model.EncodeSchema(arrow.NewSchema([]arrow.Field{{Name: "x", Type: arrow.PrimitiveTypes.Float64}}, nil))
		if err != nil {
			t.Fatal(err)
		}
		const away = 10 * time.Minute
		begin, read := time.Now(), time.Time{}
		w := New(Config{Member: "w", Logger: slog.New(slog.DiscardHandler), Graph: func(context.Context, string) ([]byte, error) {
			if time.Since(begin) < away {
				return nil, fmt.Errorf("the store: %w", tidemill.ErrUnavailable)
			}
			read = time.Now()
			return nil, fmt.Errorf("the store: %w", tidemill.ErrNotFound) // a permanent error, which ends the retries
		}})
		news := make(chan tidemill.Assignment)
		done := make(chan error, 1)
		go func() { done <- w.Run(t.Context(), news) }()
		a := tidemill.Assignment{Job: "g", Seq: 1, State: tidemill.JobRunning, Schema: schema, Partitions: []tidemill.Owner{{Member: "w"}}}
		a.Spec.Architecture = tidemill.Architecture{Kind: tidemill.Graph, Graph: "sum"}
		news <- a
		retry.Sleep(t.Context(), time.Minute)
		news <- tidemill.Assignment{Job: "other", State: tidemill.JobFinished} // must be received while the first job is waiting
		retry.Sleep(t.Context(), 2*away)
		close(news)
		if err := <-done; err != nil {
			t.Error(err)
		}
		if late := read.Sub(begin) - away; read.IsZero() || late > 2*retryMax {
			t.Errorf("the file was read %v after the store was back", late)
		}
	})
}
