package broker

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A client that keeps retrying from different ports is logged only once a minute.
func TestRepeatedLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := &logger{log: slog.New(slog.NewTextHandler(&out, nil))}
		for i := range 180 {
			l.Errorf("%s:%d - cid:%d - TLS handshake error: bad certificate", "127.0.0.1", 40000+i, i)
			<-time.After(time.Second)
		}
		l.Errorf("something else")
		if n := strings.Count(out.String(), "\n"); n != 4 || strings.Count(out.String(), "repeated 59 times") != 2 {
			t.Errorf("%d lines:\n%s", n, &out)
		}
	})
}
