package scan

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/predict"
)

// table holds the rows of one of the model's tables that a Scanner has changed.
type table struct {
	tidemill.TableSpec
	number int
	rule   engine.DecayingCountRule
	base   *predict.Model // has the other rows; nil if the scan began with no version
	places map[uint64]int
	values []float32
}

func (t *table) row(place int) []float32 { return t.values[place*t.Dim:][:t.Dim] }

func (t *table) isFull() bool { return t.MaxRows > 0 && int64(len(t.places)) >= t.MaxRows }

// read writes the rows of ids to dst [len(ids) × Dim].
func (t *table) read(dst []float32, ids []uint64) {
	clear(dst)
	if t.base != nil {
		t.base.ReadTableRows(t.number, dst, ids)
	}
	for k, id := range ids {
		row := dst[k*t.Dim:][:t.Dim]
		place, held := t.places[id]
		switch {
		case held:
			copy(row, t.row(place))
		case t.isFull():
			engine.WriteRowForUnadmittedID(row)
		case row[engine.FadingHead] < 0: // the version's table was full
			clear(row)
		}
	}
}

// apply applies the gradients of the rows that read has returned.
func (t *table) apply(ids []uint64, pulled, grads []float32) {
	for k, id := range ids {
		place, held := t.places[id]
		if !held && t.isFull() {
			continue
		}
		if !held {
			place = len(t.places)
			t.places[id], t.values = place, append(t.values, pulled[k*t.Dim:][:t.Dim]...)
		}
		t.rule.Apply(t.row(place), nil, grads[k*t.Dim:][:t.Dim], 1)
	}
}

// removeFaded removes the rows that have faded away, as a parameter server does. grads are the gradients of the last batch.
func (t *table) removeFaded(grads []float32) {
	now := t.rule.PresentTick(grads, t.Dim)
	for place := range len(t.places) {
		now = max(now, engine.DecayTickOf(t.row(place)))
	}
	places, values := make(map[uint64]int, len(t.places)), make([]float32, 0, len(t.values))
	for id, place := range t.places {
		if engine.DecayedCountAt(t.row(place), now) >= engine.Forgotten {
			places[id], values = len(places), append(values, t.row(place)...)
		}
	}
	t.places, t.values = places, values
}
