package modelfile

import (
	"reflect"
	"testing"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/internal/store/snapshot"
	"github.com/tidemill/tidemill/serving"
)

func TestOutputs(t *testing.T) {
	store, files := memblob.OpenBucket(nil), predicttest.VersionWithOutputs(t, "m", 1)
	defer store.Close()
	files.Spec.Serve.MaxBatch = 1
	files.Version.SpecHash = files.Spec.Hash()
	if err := snapshot.WriteVersion(t.Context(), store, files); err != nil {
		t.Fatal(err)
	}
	server, unload, err := serving.NewStandalone(t.Context(), serving.Config{Store: store, Isolator: predicttest.StandIn{}}, "m", 1)
	if err != nil {
		t.Fatal(err)
	}
	m := &Model{server: server, unload: unload, spec: &files.Spec, turns: make(chan struct{}, 1)}
	defer m.Close()
	if m.about, err = server.Describe(t.Context(), "m", ""); err != nil {
		t.Fatal(err)
	}

	rows := []Row{{"price": 0.2, "count": 1, "city": "Oslo", "flag": true}, {"price": 0.7, "count": 5, "city": "Lima", "flag": false}}
	predictions, err := m.Predict(t.Context(), rows...)
	if err != nil {
		t.Fatal(err)
	}
	a, b := predictions[0][0], predictions[1][0]
	want := map[string][][]float64{"clicked": predictions, "bought": {{a / 2}, {b / 2}}, "vector": {{a, -a}, {b, -b}}}
	if got, err := m.Outputs(t.Context(), rows...); !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v: %v", got, want, err)
	}
}
