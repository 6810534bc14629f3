package start

import "testing"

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
		f := Options{Listen: c.listen}
		f.Node.GRPC = c.grpc
		cfg := f.Node
		err := f.addresses(&cfg)
		if (err != nil) != c.bad {
			t.Errorf("--listen %q --grpc %q: %v", c.listen, c.grpc, err)
		} else if err == nil && (cfg.GRPC != c.want || cfg.Host != c.wantHost) {
			t.Errorf("--listen %q --grpc %q: %q on %q, want %q on %q", c.listen, c.grpc, cfg.GRPC, cfg.Host, c.want, c.wantHost)
		}
	}
}
