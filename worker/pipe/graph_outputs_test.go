package pipe

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/internal/store/wire"
)

// graphWorld returns a world whose model m has a version with several outputs. Its topic has two rows, of which the model
// rejects the second.
func graphWorld(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	w.cfg.Isolator = predicttest.StandIn{}
	if err := snapshot.WriteVersion(t.Context(), w.store, predicttest.VersionWithOutputs(t, "m", 1)); err != nil {
		t.Fatal(err)
	}
	price := array.NewFloat64Builder(memory.DefaultAllocator)
	price.AppendValues([]float64{1, math.NaN()}, nil)
	columns := append([]arrow.Array{price.NewArray()}, randomRows(rand.New(rand.NewPCG(1, 1)), 0, 0, 2).Columns()[1:]...)
	from, err := w.stream.Create(t.Context(), "m", 1, topic())
	if err == nil {
		_, err = from.Append(t.Context(), 0, array.NewRecordBatch(topic(), columns, 2), "")
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// scoreWith lets the pipe into the topic scored run with the given champion, and returns its columns by name.
func (w *world) scoreWith(champion tidemill.Champion) map[string]arrow.Array {
	w.Helper()
	champion.Model, champion.Seq, champion.By, champion.Why = "m", 1, "gate", "test"
	chain, err := registry.ChampionChain(w.store, "m")
	if err == nil {
		err = registry.AppendChampion(w.Context(), chain, champion)
	}
	if err != nil {
		w.Fatal(err)
	}
	w.join("a")
	proctest.Until(w, patience, "rows are scored", func() bool { return len(w.numbers("scored")[0]) == 2 })
	into, err := w.stream.Open(w.Context(), "scored")
	if err != nil {
		w.Fatal(err)
	}
	r, err := into.Reader(w.Context(), 0, 0)
	if err != nil {
		w.Fatal(err)
	}
	defer r.Close()
	b, err := r.Next(w.Context(), 2)
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(b.Rows.Release)
	columns := map[string]arrow.Array{}
	for i, c := range b.Rows.Columns() {
		columns[b.Rows.ColumnName(i)] = c
	}
	return columns
}

func TestPredictAddsTheOutputsOfAGraph(t *testing.T) {
	t.Parallel()
	w := graphWorld(t)
	w.submit("INSERT INTO scored SELECT n, PREDICT(m) AS p, PREDICT(m, 'bought') AS buys FROM m")
	columns := w.scoreWith(tidemill.Champion{Version: 1, Kind: "gate"})
	p := columns["p"].(*array.Float32).Value(0)
	for name, value := range map[string]any{"p_clicked": p, "p_bought": p / 2, "buys": p / 2, "p_vector": []float32{p, -p}} {
		if got, want := fmt.Sprint(columns[name]), fmt.Sprintf("[%v (null)]", value); got != want {
			t.Errorf("%s is %s, want %s", name, got, want)
		}
	}
}

func TestPredictOfOneOutput(t *testing.T) {
	t.Parallel()
	w := graphWorld(t)
	var names []string
	for _, it := range w.submit("INSERT INTO scored SELECT n, PREDICT(m, 'bought') AS buys FROM m").Select {
		names = append(names, it.Name)
	}
	if !slices.Equal(names, []string{"n", "buys", "buys_version"}) {
		t.Errorf("the columns are %v", names)
	}
	order := &wire.PipeOrder{SQL: []byte("INSERT INTO other SELECT PREDICT(m, 'sold') AS p FROM m"), File: "pipe.sql"}
	if _, _, err := New(w.cfg).Submit(t.Context(), order, nameIsFree); err == nil || !strings.Contains(err.Error(), "clicked, bought, vector") {
		t.Errorf("an unknown output: %v", err)
	}
}

func TestFurtherOutputsAreNullWithoutTheGraph(t *testing.T) {
	t.Parallel()
	for _, champion := range []tidemill.Champion{{Version: 1, Kind: "withdraw", Constant: []float32{0.25}}, {Version: 2, Kind: "gate"}} {
		w := graphWorld(t)
		w.submit("INSERT INTO scored SELECT n, PREDICT(m) AS p FROM m")
		if err := snapshot.WriteVersion(t.Context(), w.store, predicttest.RandomVersionFiles(t, "m", 2)); err != nil {
			t.Fatal(err)
		}
		columns := w.scoreWith(champion)
		if columns["p"].IsNull(0) || columns["p_bought"].NullN() != 2 || columns["p_vector"].NullN() != 2 {
			t.Errorf("%s: %v", champion.Kind, columns)
		}
	}
}
