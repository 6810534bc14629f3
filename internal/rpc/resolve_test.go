package rpc

import "testing"

// gRPC's resolver for DNS asks again after 30 s at the earliest, and so misses a peer that has moved.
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
