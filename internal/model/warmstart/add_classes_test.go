package warmstart

import (
	"slices"
	"strings"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model"
)

func withClasses(t *testing.T, a tidemill.Architecture, classes ...string) *model.Model {
	s := base()
	s.Architecture, s.Label = a, tidemill.LabelSpec{Column: "label", Type: tidemill.Multiclass, Classes: classes}
	return compile(t, s)
}

// Adding classes keeps all trained values in every architecture. In a factorization machine, the factors shift to make
// space for the new class's weight.
func TestAddClasses(t *testing.T) {
	for _, a := range []tidemill.Architecture{
		{Kind: tidemill.Softmax}, {Kind: tidemill.FM, Dim: 2}, {Kind: tidemill.MLP, Dim: 2, Hidden: []int{3}}, {Kind: tidemill.WideDeep, Dim: 2, Hidden: []int{3}},
		{Kind: tidemill.DeepFM, Dim: 2, Hidden: []int{3}}, {Kind: tidemill.DCN, Dim: 2, Hidden: []int{3}}, {Kind: tidemill.DLRM, Dim: 2, Hidden: []int{3}},
	} {
		t.Run(a.Kind, func(t *testing.T) {
			old, now := withClasses(t, a, "0", "1"), withClasses(t, a, "0", "1", "2")
			p := New(source(old), target(now))
			if p.Err() != nil || len(p.Losses()) > 0 {
				t.Fatalf("%v, %v", p.Err(), p.Losses())
			}
			b := memblob.OpenBucket(nil)
			defer b.Close()
			m := trained(t, b, old, 1)
			was := read(t, b, m)
			_, is := carried(t, b, p, m, groupBytes)
			for i, l := range old.Layout.Tables {
				wide, places := now.Layout.Tables[i], []int{0, 1}
				if l.Name == "factors" {
					places = []int{0, 1, 3, 4, 5, 6}
				}
				for id, row := range was.rows[l.Name] {
					got := is.rows[l.Name][id]
					for from, to := range places {
						if got[to] != row[from] || wide.AverageOf(got)[to] != l.AverageOf(row)[from] ||
							wide.StateOf(got)[to] != l.StateOf(row)[from] || wide.StateOf(got)[wide.Dim+to] != l.StateOf(row)[l.Dim+from] {
							t.Fatalf("table %s: %v has become %v", l.Name, row, got)
						}
					}
				}
			}
			if bias := is.blocks["bias"][0].Weight; !slices.Equal(bias, append(was.blocks["bias"][0].Weight, 0)) {
				t.Errorf("the bias is %v", bias)
			}
			for _, name := range []string{"dense", "head", "cross_head"} {
				for i, w := range was.blocks[name][0].Weight {
					if got := is.blocks[name][0].Weight[i/2*3+i%2]; got != w {
						t.Fatalf("value %d of tensor %s was %v and is %v", i, name, w, got)
					}
				}
			}
		})
	}
}

func TestAddClassesRefuses(t *testing.T) {
	a := tidemill.Architecture{Kind: tidemill.Softmax}
	old := withClasses(t, a, "0", "1")
	const remedy = "list the old classes first"
	if err := New(source(old), target(withClasses(t, a, "2", "0", "1"))).Err(); err == nil || !strings.Contains(err.Error(), remedy) {
		t.Errorf("want %q in %v", remedy, err)
	}
}
