package nats

import (
	"testing"

	"github.com/tidemill/tidemill/internal/stream/source"
	"github.com/tidemill/tidemill/internal/stream/source/frame"
)

// A process knows that a prefix is absent only while it has written every message of the log.
func TestOwnLog(t *testing.T) {
	var l ownLog
	add := func(seq uint64, prefix string) {
		l.add(storedMessage{Frame: frame.Frame{Appends: []frame.Append{{Key: source.Key{Prefix: prefix, Number: 1}}}}, seq: seq})
	}
	add(1, "a")
	add(2, "b")
	if !l.lacks("c", 2) || l.lacks("a", 2) || l.lacks("b", 2) {
		t.Errorf("after two own messages: %+v", l)
	}
	if l.lacks("c", 3) {
		t.Error("another process may have written the third message with that prefix")
	}
	add(4, "d")
	if l.lacks("c", 4) {
		t.Error("the third message is still unknown")
	}
}
