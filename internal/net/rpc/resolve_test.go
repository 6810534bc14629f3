package rpc

import "testing"

// gRPC's DNS resolver refreshes at most every 30 s, and so would miss a peer that has moved.
func TestNamesAreLookedUpForEachConnection(t *testing.T) {
	conn, err := Dial("localhost:7947", ClientConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := conn.CanonicalTarget(); got != "passthrough:///localhost:7947" {
		t.Errorf("the target is %s, whose name gRPC resolves itself", got)
	}
}
