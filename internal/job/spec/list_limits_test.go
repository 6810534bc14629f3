package spec

import (
	"fmt"
	"strings"
	"testing"
)

// Parse refuses a list beyond its limit, so no topic is read and no setting is inferred for it.
func TestLongListsAreRefusedBeforeInference(t *testing.T) {
	const head, forecast = "model: m\nstream: {topic: t}\ntime: {column: ts}\n", "label: {column: y, delay: 10s}\n"
	for _, c := range []struct{ keys, item, want string }{
		{forecast + "series: {by: [k], step: 1s, periods: [@]}", "%ds", "2000 periods are too many"},
		{forecast + "series: {periods: [@]}", "%ds", "2000 periods are too many"},
		{forecast + "series: {by: [@]}", "k%d", "2000 key columns are too many"},
		{"anomalies: {by: [@]}", "k%d", "a key of 2000 columns"},
		{forecast + "columns: [{name: c, sum: x, within: 1h, by: [@]}]", "k%d", "a key of 2000 columns"},
		{forecast + "features: [{name: c, cross: [@]}]", "k%d", "a cross of 2000 features"},
		{forecast + "architecture: {kind: deepfm, hidden: [@]}", "%d", "not 2000"},
	} {
		var items []string
		for i := range 2000 {
			items = append(items, fmt.Sprintf(c.item, i+2))
		}
		_, err := Parse([]byte(head+strings.Replace(c.keys, "@", strings.Join(items, ","), 1)), "job.yaml")
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %.200v, want %q", c.keys, err, c.want)
		}
	}
}
