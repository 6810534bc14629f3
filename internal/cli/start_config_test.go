package cli_test

import (
	"io"
	"testing"

	"github.com/tidemill/tidemill/internal/cli/start"
)

func TestAddresses(t *testing.T) {
	for _, c := range []struct {
		listen, grpc   string
		want, wantHost string
		bad            bool
	}{
		{"", "", "", "", false},
		{"", ":0", "127.0.0.1:0", "", false},
		{":0", "", "127.0.0.1:0", "", false},
		{":0", "-", "-", "", false},
		{"localhost:0", ":9000", "localhost:9000", "localhost", false},
		{"::1", ":9000", "[::1]:9000", "::1", false},
		{"[::1]:0", "", "[::1]:0", "::1", false},
		{"127.0.0.1", "127.0.0.2:1", "127.0.0.2:1", "127.0.0.1", false},
		{"127.0.0.1:80", "", "", "", true},
		{"", "nonsense", "", "", true},
	} {
		f := start.Options{Listen: c.listen, Logs: io.Discard, LogLevel: "info", LogFormat: "text"}
		f.Node.GRPC = c.grpc
		cfg, err := f.Config()
		if (err != nil) != c.bad {
			t.Errorf("--listen %q --grpc %q: %v", c.listen, c.grpc, err)
		} else if err == nil && (cfg.GRPC != c.want || cfg.Host != c.wantHost) {
			t.Errorf("--listen %q --grpc %q: %q on %q, want %q on %q", c.listen, c.grpc, cfg.GRPC, cfg.Host, c.want, c.wantHost)
		}
	}
}
