package broker

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"
)

// Closing the broker while clients are creating streams leaves nothing open.
func TestCloseWhileStreamsAreMade(t *testing.T) {
	before := goleak.IgnoreCurrent()
	for range 20 {
		b, err := Start(Config{Dir: t.TempDir(), Listen: "127.0.0.1:0"})
		if err != nil {
			t.Fatal(err)
		}
		var clients sync.WaitGroup
		begun := make(chan struct{}, 8)
		for c := range 4 {
			nc, err := nats.Connect(b.URL(), nats.NoReconnect())
			if err != nil {
				t.Fatal(err)
			}
			js, err := nc.JetStream(nats.MaxWait(2 * time.Second))
			if err != nil {
				t.Fatal(err)
			}
			clients.Go(func() {
				defer nc.Close()
				for i := 0; ; i++ {
					if _, err := js.AddStream(&nats.StreamConfig{Name: fmt.Sprintf("s%d-%d", c, i)}); err != nil {
						return
					}
					select {
					case begun <- struct{}{}:
					default:
					}
				}
			})
		}
		<-begun
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		clients.Wait()
	}
	if err := goleak.Find(before); err != nil {
		t.Fatal(err)
	}
}
