package oip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/tidemill/tidemill/internal/model/predict/predicttest"
	"github.com/tidemill/tidemill/serving"
)

// stranger is a client that writes raw HTTP/2 frames.
type stranger struct {
	t      *testing.T
	conn   net.Conn
	framer *http2.Framer
	enc    *hpack.Encoder
	buf    bytes.Buffer
	next   uint32
}

func (w *world) stranger(t *testing.T) *stranger {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(w.conn.Target(), "passthrough:///"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	s := &stranger{t: t, conn: conn, framer: http2.NewFramer(conn, conn), next: 1}
	s.framer.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	s.enc = hpack.NewEncoder(&s.buf)
	if _, err := io.WriteString(conn, http2.ClientPreface); err != nil {
		t.Fatal(err)
	}
	if err := s.framer.WriteSettings(); err != nil {
		t.Fatal(err)
	}
	return s
}

// open begins a call and returns its stream.
func (s *stranger) open(path string, more ...string) (uint32, error) {
	s.buf.Reset()
	fields := append([]string{":method", "POST", ":scheme", "http", ":path", path, ":authority", "x", "content-type", "application/grpc", "te", "trailers"}, more...)
	for i := 0; i < len(fields); i += 2 {
		if err := s.enc.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1]}); err != nil {
			s.t.Fatal(err)
		}
	}
	id, block := s.next, s.buf.Bytes()
	s.next += 2
	first := block[:min(len(block), 16000)]
	err := s.framer.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: first, EndHeaders: len(first) == len(block)})
	for rest := block[len(first):]; err == nil && len(rest) > 0; {
		n := min(len(rest), 16000)
		err = s.framer.WriteContinuation(id, n == len(rest), rest[:n])
		rest = rest[n:]
	}
	return id, err
}

// ended returns the gRPC status or HTTP/2 error code with which the server ended a stream or the connection.
func (s *stranger) ended(id uint32) string {
	for {
		f, err := s.framer.ReadFrame()
		if err != nil {
			return "closed"
		}
		switch f := f.(type) {
		case *http2.MetaHeadersFrame:
			for _, h := range f.Fields {
				if f.StreamID == id && (h.Name == "grpc-status" || h.Name == ":status" && h.Value != "200") {
					return h.Name + " " + h.Value
				}
			}
		case *http2.RSTStreamFrame:
			if f.StreamID == id {
				return f.ErrCode.String()
			}
		case *http2.GoAwayFrame:
			return "gone: " + f.ErrCode.String()
		}
	}
}

const inferMethod = "/inference.GRPCInferenceService/ModelInfer"

// A misbehaving client on its own connection does not keep others from being answered, and leaks neither memory nor
// goroutines.
func TestStrangersHarmNobody(t *testing.T) {
	w := start(t, serving.Config{Models: []string{"m"}})
	w.publish("m", 1)
	rows := predicttest.Rows(2, 1)
	defer rows.Release()
	good := func(after string) {
		t.Helper()
		if _, err := w.client.ModelInfer(t.Context(), typed("m", rows)); err != nil {
			t.Fatalf("after %s: %v", after, err)
		}
	}
	good("nothing")
	settled := func() (heap uint64, goroutines int) {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return m.HeapAlloc, runtime.NumGoroutine()
	}
	heap, goroutines := settled()

	t.Run("a path without its slash reaches nothing", func(t *testing.T) {
		s := w.stranger(t)
		id, err := s.open(strings.TrimPrefix(inferMethod, "/"))
		if err != nil {
			t.Fatal(err)
		}
		if got := s.ended(id); got != "grpc-status 12" { // status 12 is Unimplemented
			t.Errorf("it ends with %s", got)
		}
	})
	t.Run("headers without end are refused", func(t *testing.T) {
		s := w.stranger(t)
		id, err := s.open(inferMethod, "x-large", strings.Repeat("x", 1<<20))
		if got := s.ended(id); err == nil && strings.HasPrefix(got, "grpc-status 0") {
			t.Errorf("a megabyte of headers: %s", got)
		}
	})
	t.Run("streams that are reset at once", func(t *testing.T) {
		s := w.stranger(t)
		for range 20_000 {
			id, err := s.open(inferMethod)
			if err == nil {
				err = s.framer.WriteRSTStream(id, http2.ErrCodeCancel)
			}
			if err != nil {
				break // the server has closed the connection
			}
		}
		good("resets")
	})
	t.Run("ten thousand streams", func(t *testing.T) {
		s := w.stranger(t)
		var last uint32
		for range 10_000 {
			id, err := s.open(inferMethod)
			if err != nil {
				break
			}
			last = id
		}
		good("many streams")
		if got := s.ended(last); got != "REFUSED_STREAM" && got != "closed" && !strings.HasPrefix(got, "gone") {
			t.Errorf("the last of them ends with %s", got)
		}
	})
	for name, c := range map[string]struct {
		message []byte
		want    codes.Code
	}{
		"no protobuf":         {[]byte{0xff, 0xff, 0xff}, codes.Internal},
		"a wrong wire type":   {[]byte{0x08, 0x01}, codes.InvalidArgument},
		"groups within":       {bytes.Repeat([]byte{0x7b}, 100_000), codes.Internal},
		"more than is taken":  {append([]byte{0x3a, 0x80, 0x80, 0x80, 0x28}, make([]byte, 80<<20)...), codes.ResourceExhausted},
		"unknown fields only": {[]byte{0xf8, 0x07, 0x01}, codes.InvalidArgument}, // the request names no model
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			err := w.conn.Invoke(ctx, inferMethod, c.message, &emptypb.Empty{}, grpc.ForceCodec(verbatim{}), grpc.MaxCallSendMsgSize(1<<30))
			if status.Code(err) != c.want {
				t.Errorf("%v, want %v", err, c.want)
			}
			good(name)
		})
	}
	t.Run("an unknown compression", func(t *testing.T) {
		s := w.stranger(t)
		id, err := s.open(inferMethod, "grpc-encoding", "br")
		if err == nil {
			err = s.framer.WriteData(id, true, []byte{1, 0, 0, 0, 1, 0})
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := s.ended(id); got != "grpc-status 12" {
			t.Errorf("it ends with %s", got)
		}
	})
	t.Run("an end without a message", func(t *testing.T) {
		s := w.stranger(t)
		for method, want := range map[string]string{inferMethod: "grpc-status 13", "/inference.GRPCInferenceService/ModelStreamInfer": "grpc-status 0"} {
			id, err := s.open(method)
			if err == nil {
				err = s.framer.WriteData(id, true, nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			if got := s.ended(id); got != want {
				t.Errorf("%s ends with %s, want %s", method, got, want)
			}
		}
		good("an end without a message")
	})
	t.Run("calls given up", func(t *testing.T) {
		for i := range 200 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*10*time.Microsecond)
			if _, err := w.client.ModelInfer(ctx, typed("m", rows)); err != nil && status.Code(err) != codes.DeadlineExceeded && status.Code(err) != codes.Unavailable {
				t.Error(err)
			}
			cancel()
		}
		good("calls given up")
	})
	t.Run("a body of single bytes", func(t *testing.T) {
		body := jsonBody(rows, false)
		resp, err := http.Post(w.http.URL+inferPath, "application/json", io.MultiReader(single(strings.Repeat(" ", 50_000)), strings.NewReader(body)))
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("%s", resp.Status)
		}
	})
	t.Run("a million chunks of a byte", func(t *testing.T) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(w.http.URL, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		body := jsonBody(rows, false)
		fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n%s%x\r\n%s\r\n0\r\n\r\n", inferPath, strings.Repeat("1\r\n \r\n", 1_000_000), len(body), body)
		status := make([]byte, len("HTTP/1.1 200"))
		if _, err := io.ReadFull(conn, status); err != nil || string(status) != "HTTP/1.1 200" {
			t.Errorf("%s, %v", status, err)
		}
	})
	http.DefaultClient.CloseIdleConnections()
	var after uint64
	var still int
	for end := time.Now().Add(10 * time.Second); time.Now().Before(end); {
		if after, still = settled(); after < heap+32<<20 && still < goroutines+20 {
			return
		}
		<-time.After(20 * time.Millisecond)
	}
	t.Errorf("%d bytes and %d goroutines at first, %d and %d in the end", heap, goroutines, after, still)
}

// single returns a reader that yields one byte at a time.
func single(s string) io.Reader { return &bytewise{strings.NewReader(s)} }

type bytewise struct{ io.Reader }

func (b *bytewise) Read(p []byte) (int, error) { return b.Reader.Read(p[:min(1, len(p))]) }

// verbatim is a gRPC codec that sends bytes unchanged.
type verbatim struct{}

func (verbatim) Marshal(v any) ([]byte, error) {
	b, ok := v.([]byte)
	if !ok {
		return nil, errors.New("not bytes")
	}
	return b, nil
}
func (verbatim) Unmarshal([]byte, any) error { return nil }
func (verbatim) Name() string                { return "proto" }
