package serving

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
)

func TestHeldVersionOutlivesItsSuccessors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var retired atomic.Bool
		cfg := Config{Models: []string{"m"}}
		cfg.OnRetired = func(_ string, version int64) { retired.CompareAndSwap(false, version == 1) }
		w := start(t, cfg)
		w.publish("m", 1)
		w.answers("hold:champion", "1")
		for v := int64(2); v <= 6; v++ {
			w.publish("m", v)
			<-time.After(holdLasts - time.Second)
			w.answers("hold:1", "1")
		}
		if _, err := w.answeringVersion("1"); status.Code(err) != codes.NotFound || retired.Load() {
			t.Errorf("a plain request for a held version: %v; it was released: %v", err, retired.Load())
		}
		<-time.After(holdLasts + time.Second)
		synctest.Wait()
		if !retired.Load() {
			t.Error("the version is still loaded")
		}
		w.answers("hold:1", "1") // version 1 is loaded again from the store
		w.answers("", "6")
	})
}

func TestHoldLoadsAnyRetainedVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := start(t, Config{Models: []string{"m"}})
		for v := int64(1); v <= maxHeld+1; v++ { // none of these versions becomes the champion
			w.write(predicttest.RandomVersionFiles(t, "m", v))
		}
		for _, name := range []string{"hold:99", "hold:0"} {
			if _, err := w.answeringVersion(name); status.Code(err) != codes.NotFound {
				t.Errorf("%s: %v", name, err)
			}
		}
		for v := 1; v <= maxHeld; v++ {
			w.answers(fmt.Sprint("hold:", v), fmt.Sprint(v))
		}
		last := fmt.Sprint(maxHeld + 1)
		if _, err := w.answeringVersion("hold:" + last); err == nil {
			t.Error("more versions than the limit are held")
		}
		<-time.After(holdIdle)
		w.answers("hold:"+last, last)
		if _, err := w.answeringVersion(""); err == nil {
			t.Error("a held version answers a request that names none")
		}
	})
}
