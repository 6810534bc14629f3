package training

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/node"
)

// The gradient of a batch's summed loss is the gradient of its mean loss times the number of rows. With plain SGD and
// batches of 8, summing is therefore bit-identical to a learning rate 8 times as large.
func TestReduction(t *testing.T) {
	const rows = 800 // both partitions get only full batches of 8
	s := e2e.Start(t, t.TempDir(), node.Config{Slots: 2})
	s.Produce("meetings", 2, modelData(3, rows))
	const job = modelFeatures + "label: {column: match, positive: 1}\narchitecture: {kind: fm, dim: 4}\noptimizer: {sparse: {sgd: {lr: %g}}, dense: {sgd: {lr: %[3]g}}}\n"
	digest := map[string]string{}
	for _, c := range []struct {
		model, reduction string
		lr               float64
	}{{"plain", "", 0.25}, {"mean", "reduction: mean, ", 0.25}, {"sum", "reduction: sum, ", 0.25 / 8}, {"larger", "reduction: sum, ", 0.25}} {
		yaml := fmt.Sprintf("model: %s\n"+job, c.model, "", c.lr)
		s.Submit(e2e.Parse(t, []byte(strings.Replace(yaml, "batch: 8, ", "batch: 8, first_batch: 8, "+c.reduction, 1)), e2e.OnlyFirstAndLastVersions))
		st := s.Finish(c.model)
		if st.Examples != rows {
			t.Fatalf("%s: %d examples", c.model, st.Examples)
		}
		digest[c.model] = st.Digest
	}
	if digest["mean"] != digest["plain"] || digest["sum"] != digest["plain"] || digest["larger"] == digest["plain"] {
		t.Errorf("digests %v", digest)
	}
}
