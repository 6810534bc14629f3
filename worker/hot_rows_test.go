package worker

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
	"github.com/tidemill/tidemill/worker/core"
)

// clock is a fake parameter server that returns the time of the pull as every value, and can refuse pulls.
type clock struct {
	wire.PS
	now    float32
	refuse error
	pulled int
}

func (c *clock) Pull(_ context.Context, req *wire.PullRequest, into *wire.PullReply) error {
	if c.refuse != nil {
		return c.refuse
	}
	for len(into.Rows) < len(req.IDs) {
		into.Rows = append(into.Rows, nil)
	}
	for t, ids := range req.IDs {
		into.Rows[t] = into.Rows[t][:0]
		for _, id := range ids {
			into.Rows[t] = append(into.Rows[t], float32(id), c.now)
			c.pulled++
		}
	}
	return nil
}

var twoTables = []snapshot.TableLayout{{TableSpec: tidemill.TableSpec{Name: "a", Dim: 2}}, {TableSpec: tidemill.TableSpec{Name: "b", Dim: 2}}}

// A batch gets each row at the right position, with values from a pull that is recent enough. Exactly the rows without
// a usable cached copy are pulled.
func TestKeptRowsFillTheirPlaces(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		most, peers := rapid.IntRange(1, 20).Draw(t, "most"), rapid.IntRange(1, 3).Draw(t, "peers")
		h := newHotRows(most, peers, twoTables)
		servers := make([]*clock, peers)
		replies := make([]wire.PullReply, peers)
		for i := range servers {
			servers[i] = &clock{}
		}
		for number := int64(1); number <= 40; number++ {
			b := core.Batch{Number: number, Oldest: number - int64(rapid.IntRange(-1, 4).Draw(t, "age"))}
			for i, ps := range servers {
				ps.now = float32(number)
				var ids [2][]uint64
				for k := range ids {
					for _, x := range rapid.SliceOfNDistinct(rapid.IntRange(0, 15), 0, 10, rapid.ID[int]).Draw(t, "ids") {
						ids[k] = append(ids[k], uint64(x*peers+i))
					}
				}
				want := [][]uint64{append([]uint64(nil), ids[0]...), append([]uint64(nil), ids[1]...)}
				req := wire.PullRequest{IDs: [][]uint64{ids[0], ids[1]}}
				if rapid.IntRange(0, 5).Draw(t, "refuse") == 0 {
					ps.refuse = tidemill.ErrNotReady
					if _, err := h.pull(t.Context(), ps, i, &b, &req, &replies[i]); !errors.Is(err, tidemill.ErrNotReady) {
						t.Fatalf("a refused pull: %v", err)
					}
					ps.refuse = nil
					req = wire.PullRequest{IDs: [][]uint64{ids[0], ids[1]}}
				}
				before := ps.pulled
				kept, err := h.pull(t.Context(), ps, i, &b, &req, &replies[i])
				if err != nil {
					t.Fatal(err)
				}
				if n := len(want[0]) + len(want[1]); ps.pulled-before+kept != n {
					t.Fatalf("%d rows pulled and %d kept of %d", ps.pulled-before, kept, n)
				}
				for k := range want {
					rows := replies[i].Rows[k]
					if len(rows) != 2*len(want[k]) {
						t.Fatalf("%d values for %d rows", len(rows), len(want[k]))
					}
					for j, id := range want[k] {
						if rows[2*j] != float32(id) {
							t.Fatalf("row %d of table %d is %v, not %d's", j, k, rows[2*j], id)
						}
						if at := int64(rows[2*j+1]); at != number && at < b.Oldest {
							t.Fatalf("batch %d uses a row pulled for %d, the oldest it may is %d", number, at, b.Oldest)
						}
					}
				}
			}
			if len(h.rows) > most || len(h.index[0])+len(h.index[1]) != len(h.rows) {
				t.Fatalf("%d rows are kept, %d known, at most %d", len(h.rows), len(h.index[0])+len(h.index[1]), most)
			}
		}
	})
}

// The most frequently used rows stay in the cache, although every batch also brings many rare ones.
func TestTheHottestRowsStay(t *testing.T) {
	const hot = 50
	h := newHotRows(hot, 1, twoTables[:1])
	r := rand.New(rand.NewPCG(1, 2))
	zipf := rand.NewZipf(r, 1.1, 10, 1_000_000)
	ps, reply := &clock{}, wire.PullReply{}
	var asked, kept int
	for number := int64(1); number <= 400; number++ {
		seen := map[uint64]bool{}
		var ids []uint64
		for range 500 {
			if id := zipf.Uint64(); !seen[id] {
				seen[id] = true
				ids = append(ids, id)
			}
		}
		n, err := h.pull(t.Context(), ps, 0, &core.Batch{Number: number, Oldest: number - 4}, &wire.PullRequest{IDs: [][]uint64{ids}}, &reply)
		if err != nil {
			t.Fatal(err)
		}
		if number > 100 {
			kept += n
			for id := range uint64(20) {
				if seen[id] {
					asked++
				}
			}
		}
	}
	// The twenty hottest rows are in almost every batch, and the cache serves four of every five uses.
	if kept < asked/2 {
		t.Errorf("%d rows came from copies; the twenty hottest alone were asked for %d times", kept, asked)
	}
}
