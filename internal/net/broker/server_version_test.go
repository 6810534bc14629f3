package broker

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/dev/proctest"
)

// serveVersions greets one connection for each version, in order. When a connection ends, the channel receives what the client has
// sent on it. The server itself ends a connection at the first publication.
func serveVersions(t *testing.T, versions ...string) (addr string, received <-chan string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	all := make(chan string, len(versions))
	go func() {
		for _, version := range versions {
			c, err := l.Accept()
			if err != nil {
				return
			}
			fmt.Fprintf(c, `INFO {"server_id":"x","version":%q,"proto":1,"headers":true,"max_payload":1048576}`+"\r\n", version)
			var sent strings.Builder
			for lines := bufio.NewScanner(c); lines.Scan() && !strings.HasPrefix(lines.Text(), "PUB"); {
				sent.WriteString(lines.Text())
				if lines.Text() == "PING" {
					fmt.Fprint(c, "PONG\r\n")
				}
			}
			c.Close()
			all <- sent.String()
		}
	}()
	return l.Addr().String(), all
}

func TestOldServerIsRefused(t *testing.T) {
	for version, accepted := range map[string]bool{
		"1.4.1": false, "2.9.25": false, "2.10.29": false, "2.11.0-dev": false, "2.11.0": false, "2.11.1": false, "2.11.1-binary": false, "2.11.2-RC.1": false,
		"2.11.2": true, "2.11.2+build-1": true, "2.11.10": true, "2.12.0-RC.1": true, "3.0.0": true, "custom": true,
	} {
		addr, _ := serveVersions(t, version)
		nc, err := Dial(t.Context(), addr, DialConfig{})
		nc.Close()
		refused := errors.Is(err, tidemill.ErrInvalid) && strings.Contains(err.Error(), version) && strings.Contains(err.Error(), "2.11.2 or later")
		if (err == nil) != accepted || refused == accepted {
			t.Errorf("%s: got %v", version, err)
		}
	}
}

// A connection sends nothing to an old server that has replaced a good one, and continues once that is upgraded.
func TestNoReconnectionToOldServer(t *testing.T) {
	addr, received := serveVersions(t, "2.11.2", "2.11.1", "2.11.3")
	nc, err := Dial(t.Context(), addr, DialConfig{ReconnectWait: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Publish("end", nil); err != nil {
		t.Fatal(err)
	}
	<-received
	if sent := <-received; sent != "" {
		t.Errorf("the old server got %q", sent)
	}
	proctest.Until(t, time.Minute, "the upgraded server", func() bool { return nc.ConnectedServerVersion() == "2.11.3" })
	nc.Close()
}
