package produce

import (
	"context"
	"errors"
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/rows"
)

// ensureTopic creates the topic, or extends its schema so that it can hold rows of schema.
func (r *runner) ensureTopic(ctx context.Context, schema *arrow.Schema) error {
	if r.topic == nil {
		t, err := callWithRetry(ctx, r, func(ctx context.Context) (source.Topic, error) {
			return r.stream.Create(ctx, r.cfg.Topic, r.cfg.Partitions, schema)
		})
		if err != nil {
			return err
		}
		r.topic = t
		if err := r.refreshTopicInfo(ctx); err != nil {
			return err
		}
	}
	if schema == r.info.Schema {
		return nil
	}
	// Another producer may add columns at the same time. In that case, reread the schema and retry.
	const tries = 5
	for try := 1; ; try++ {
		fields, wider := append([]arrow.Field(nil), r.info.Schema.Fields()...), false
		for _, f := range schema.Fields() {
			at := r.info.Schema.FieldIndices(f.Name)
			switch {
			case len(at) == 0:
				f.Nullable = true
				fields = append(fields, f)
			case f.Name != r.cfg.KeyColumn && rows.CanWiden(fields[at[0]].Type, f.Type):
				if err := r.checkIntsFitInFloats(ctx, f.Name); err != nil {
					return err
				}
				fields[at[0]].Type, wider = f.Type, true
			}
		}
		want := arrow.NewSchema(fields, nil)
		if err := rows.CheckSchemaFitsTopic(want, schema); err != nil {
			return fmt.Errorf("topic %q, %s: %w", r.cfg.Topic, r.in.name, err)
		}
		if len(fields) == r.info.Schema.NumFields() && !wider {
			return nil
		}
		err := r.topic.Evolve(ctx, want)
		if err != nil && (try == tries || !errors.Is(err, tidemill.ErrInvalid) && !errors.Is(err, tidemill.ErrConflict)) {
			return err
		}
		if err := r.refreshTopicInfo(ctx); err != nil {
			return err
		}
	}
}
