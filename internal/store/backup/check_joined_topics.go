package backup

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	natsource "github.com/tidemill/tidemill/internal/stream/source/nats"
)

// describeIncompleteJoins returns a message for each joined table that cannot be rebuilt from the backup c. A table is rebuilt from a
// checkpoint, or by reading its topic from the first row. The backup may lack both, because older releases did not back up checkpoints.
//
// Each partition of a topic is a NATS stream. spans maps the name of each stream to the range of offsets that c holds.
func describeIncompleteJoins(c *Cut, spans map[string]offsetRange) []string {
	var out []string
	for _, key := range slices.Sorted(maps.Keys(c.Records)) {
		model, ok := strings.CutPrefix(key, wire.TablesPrefix)
		var definitions []json.RawMessage
		if !ok || json.Unmarshal(c.Records[key], &definitions) != nil {
			continue
		}
		for _, definition := range definitions {
			var table struct{ Topic string }
			_, saved := c.Store[snapshot.TableCheckpointPrefix("")+snapshot.TableID(definition)]
			if saved || json.Unmarshal(definition, &table) != nil {
				continue
			}
			if n := droppedRows(table.Topic, spans); n > 0 {
				out = append(out, fmt.Sprintf("model %s joins topic %s, and the backup has neither its first %d rows nor a checkpoint of them", model, table.Topic, n))
			}
		}
	}
	return slices.Compact(out)
}

// droppedRows returns the number of a topic's oldest rows that a backup lacks. spans maps the name of each partition's NATS stream to
// the range of offsets that the backup holds.
func droppedRows(topic string, spans map[string]offsetRange) (n int64) {
	for p := 0; ; p++ {
		s, ok := spans[natsource.StreamName(topic, p)]
		if !ok {
			return n
		}
		n += s.first
	}
}
