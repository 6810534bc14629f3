package nats

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// pipeServer is the client's end of a connection whose other end a test operates.
type pipeServer struct{ net.Conn }

func (s pipeServer) InProcessConn() (net.Conn, error) { return s.Conn, nil }

// scriptedInbox returns an inbox, a function that sends text to it with $ID replaced by its subscription, and the lines
// that it has written.
func scriptedInbox(t *testing.T) (in inbox, send func(string), written chan string) {
	client, server := net.Pipe()
	written = make(chan string, 16)
	go func() {
		for lines := bufio.NewScanner(server); lines.Scan(); {
			written <- lines.Text()
		}
	}()
	in, err := (&inProcessDialer{server: pipeServer{client}, writeTimeout: time.Minute}).openInbox(new(atomic.Bool))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(in.close)
	<-written // CONNECT
	id := strings.Fields(<-written)[2]
	return in, func(text string) { fmt.Fprint(server, strings.ReplaceAll(text, "$ID", id)) }, written
}

func TestInboxFollowsTheProtocol(t *testing.T) {
	in, send, written := scriptedInbox(t)
	send("INFO {}\r\nMSG a closed 6\r\nPING\r\n\r\nMSG a $ID 2\r\nhi\r\nPING\r\nHMSG a $ID reply 18 21\r\nNATS/1.0\r\nK: v\r\n\r\nyou\r\n")
	for _, want := range []string{"hi||", "you|reply|v"} {
		m, err := in.next(time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%s|%s|%s", m.Data, m.Reply, m.Header.Get("K")); got != want {
			t.Errorf("received %q, want %q", got, want)
		}
	}
	if got := <-written; got != "PONG" {
		t.Errorf("the answer to PING is %q", got)
	}
	if _, err := in.next(time.Millisecond); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("an empty inbox returned %v, want a timeout", err)
	}
}

func TestMalformedMessageEndsTheInbox(t *testing.T) {
	for _, line := range []string{"MSG a $ID", "MSG a $ID x", "MSG a $ID -1", "HMSG a $ID 5 4", "HMSG a $ID -1 4", "MSG a $ID b c 1"} {
		in, send, _ := scriptedInbox(t)
		send(line + "\r\n")
		if _, err := in.next(time.Minute); !errors.Is(err, nats.ErrBadSubscription) {
			t.Errorf("after %q the inbox returned %v", line, err)
		}
	}
}

func TestWriteToAHungServerTimesOut(t *testing.T) {
	client, _ := net.Pipe()
	_, err := (&inProcessDialer{server: pipeServer{client}, writeTimeout: time.Millisecond}).openInbox(new(atomic.Bool))
	if !isTransient(err) {
		t.Errorf("got %v, want a transient error", err)
	}
}
