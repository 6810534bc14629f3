package serving

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"gocloud.dev/blob/memblob"

	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
	"github.com/tidemill/tidemill/internal/system/retry"
	"github.com/tidemill/tidemill/internal/text/errtext"
)

// A starting replica that cannot download the champion neither calls it damaged nor serves an earlier one. Its error ends soon
// after the outage, however long that was.
func TestReplicaStartsDuringOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := start(t, Config{Models: []string{"m"}, Store: memblob.OpenBucket(nil)})
		first.publish("m", 1)
		first.publish("m", 2)
		store, faults := storetest.WithFaults(t, first.store)
		faults.Download.Store(new(func(name string) (int64, error) {
			if !strings.Contains(name, "version/000000002/") {
				return 0, nil
			}
			return 0, io.ErrUnexpectedEOF
		}))
		w := start(t, Config{Models: []string{"m"}, Store: store, Poll: 100 * time.Millisecond})
		retry.Sleep(t.Context(), 2*time.Minute)
		if why := w.server.Trouble("m"); why == "" || errtext.ReportsDamage(why) || len(w.live) > 0 {
			t.Errorf("during the outage, %d versions went live, and the error is %q", len(w.live), why)
		}
		faults.Download.Store(nil)
		retry.Sleep(t.Context(), 2*time.Second)
		if why := w.server.Trouble("m"); why != "" {
			t.Errorf("after the outage: %s", why)
		}
		w.answers("", "2")
	})
}

// A replica that has its champion does not report an outage of the store as a failure to load it.
func TestOutageWhileServing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
		w := start(t, Config{Models: []string{"m"}, Store: store, Poll: 100 * time.Millisecond})
		w.publish("m", 1)
		faults.BreakDownloads(0, io.ErrUnexpectedEOF)
		retry.Sleep(t.Context(), 2*time.Minute)
		if why := w.server.Trouble("m"); !errtext.ReportsUnreadStore(why) {
			t.Errorf("during the outage: %q", why)
		}
		w.answers("", "1")
		faults.Download.Store(nil)
		retry.Sleep(t.Context(), time.Minute)
		if why := w.server.Trouble("m"); why != "" {
			t.Errorf("after the outage: %s", why)
		}
	})
}
