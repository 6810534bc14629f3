package nats

import (
	"strings"
	"testing"
	"time"
)

func TestWriterQueue(t *testing.T) {
	var q writerQueue
	for _, c := range []struct {
		tenths               int // time in tenths of longestTurn
		writer, signal, want string
	}{
		{0, "a", signalJoin, "a"},
		{1, "b", signalJoin, "ab"},
		{2, "c", signalJoin, "abc"},
		{3, "a", signalJoin, "bca"},
		{4, "c", signalLeave, "ba"},
		{12, "d", signalJoin, "bad"},
		{13, "e", signalLeave, "ad"}, // b has died
		{22, "a", signalLeave, "d"},
		{31, "a", signalJoin, "da"},
		{99, "b", signalJoin, "b"},
	} {
		q = q.step(c.writer, c.signal, time.Unix(0, 0).Add(time.Duration(c.tenths)*longestTurn/10))
		if got := strings.Join(q.writers, ""); got != c.want {
			t.Fatalf("%+v: the queue is %q", c, got)
		}
	}
}
