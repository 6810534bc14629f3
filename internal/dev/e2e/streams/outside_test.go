package streams

import (
	"testing"

	"github.com/tidemill/tidemill/internal/dev/e2e"
	"github.com/tidemill/tidemill/internal/net/broker"
	"github.com/tidemill/tidemill/internal/node"
)

// TestOutsideStream checks that an external stream gives the same digest as the embedded one. The node with the role
// stream then hosts only the object store.
func TestOutsideStream(t *testing.T) {
	yaml, csv := e2e.PowerExampleJobAndRows(t, 600)
	var digests []string
	for _, outside := range []bool{false, true} {
		var cfg node.Config
		if outside {
			b, err := broker.Start(broker.Config{Dir: t.TempDir(), Listen: "127.0.0.1:0"})
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			cfg.StreamURL = b.URL()
		}
		s := e2e.Start(t, t.TempDir(), cfg)
		doc := e2e.Parse(t, yaml, e2e.OnlyFirstAndLastVersions)
		s.Produce(doc.Spec.Stream.Topic, 2, csv)
		s.Submit(doc)
		st := s.Finish(doc.Spec.Model)
		if st.Examples != 600 {
			t.Errorf("outside %v: %d examples", outside, st.Examples)
		}
		digests = append(digests, st.Digest)
		s.Stop()
	}
	if digests[0] != digests[1] {
		t.Errorf("digest %s on its own stream, %s on an outside one", digests[0], digests[1])
	}
}
