package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/jobctl"
	"github.com/tidemill/tidemill/internal/store/wire"
)

func TestNodes(t *testing.T) {
	all := []jobctl.Node{
		{Session: wire.Session{Member: tidemill.Member{ID: "a"}, Roles: []string{"worker", "ps"}, Version: "0.9", Unreached: []string{"b"}}},
		{Session: wire.Session{Member: tidemill.Member{ID: "b", Addr: "10.0.0.2:7947"}}, Rows: 1500},
	}
	var out bytes.Buffer
	showNodes(&out, all)
	for _, want := range []string{"worker,ps", "10.0.0.2:7947", "0.9", "1,500", "cannot connect to b"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &out)
		}
	}
}
