package main

import (
	"strings"
	"testing"
)

// The test runs only the check that precedes a command, so nothing is dialled.
func TestEmptyAddressesAreRefused(t *testing.T) {
	for _, c := range []struct{ command, flag string }{
		{"produce", "kafka"}, {"produce", "stream-url"}, {"submit", "server"}, {"jobs", "data-dir"}, {"predict", "serving"}, {"start", "store"}, {"start", "stream"},
	} {
		for value, isRefused := range map[string]bool{"": true, "somewhere": false} {
			root := newRootCommand(&app{})
			cmd, _, err := root.Find([]string{c.command})
			if err == nil {
				err = cmd.ParseFlags([]string{"--" + c.flag, value})
			}
			if err != nil {
				t.Fatal(err)
			}
			if err = root.PersistentPreRunE(cmd, nil); (err != nil) != isRefused || (isRefused && !strings.Contains(err.Error(), "--"+c.flag+" is empty")) {
				t.Errorf("%s --%s %q: %v", c.command, c.flag, value, err)
			}
		}
	}
}
