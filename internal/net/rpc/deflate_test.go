package rpc

import (
	"bytes"
	"compress/zlib"
	"io"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"pgregory.net/rapid"
)

func squeezed(t rapid.TB, data []byte) []byte {
	var b bytes.Buffer
	z := zlib.NewWriter(&b)
	if _, err := z.Write(data); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestDeflate(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		data := rapid.SliceOfN(rapid.Byte(), 0, 300).Draw(t, "data")
		got, err := deflateDecompressor{200}.Do(bytes.NewReader(squeezed(t, data)))
		if err != nil {
			t.Fatal(err)
		}
		if want := data[:min(201, len(data))]; !bytes.Equal(got, want) {
			t.Fatalf("%d bytes came back as %d", len(data), len(got))
		}
	})
	whole := squeezed(t, bytes.Repeat([]byte("abc"), 50))
	for cut := range whole {
		if _, err := (deflateDecompressor{1000}).Do(bytes.NewReader(whole[:cut])); err == nil {
			t.Fatalf("a message cut off after %d of %d bytes was taken for whole", cut, len(whole))
		}
	}
}

// deflateCompressor is the client side of the deflate encoding.
type deflateCompressor struct{}

func (deflateCompressor) Type() string { return "deflate" }

func (deflateCompressor) Do(w io.Writer, p []byte) error {
	z := zlib.NewWriter(w)
	if _, err := z.Write(p); err != nil {
		return err
	}
	return z.Close()
}

// A server accepts compressed messages, unless they are too large once decompressed.
func TestDeflatedCalls(t *testing.T) {
	addr, _, _ := serve(t, ServerConfig{MaxMessage: 10000, Authorize: anyone}, func(s *grpc.Server) { healthpb.RegisterHealthServer(s, health.NewServer()) })
	ctx := t.Context()
	//nolint:staticcheck // the replacement for this deprecated option would affect the whole process
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithCompressor(deflateCompressor{}))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	client := healthpb.NewHealthClient(conn)
	if r, err := client.Check(ctx, &healthpb.HealthCheckRequest{}); err != nil || r.GetStatus() != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("%v, %v", r, err)
	}
	long := string(bytes.Repeat([]byte("x"), 11000))
	if _, err := client.Check(ctx, &healthpb.HealthCheckRequest{Service: long}); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("a message of 11000 bytes where 10000 are allowed: %v", err)
	}
}

func FuzzDeflate(f *testing.F) {
	f.Add(squeezed(f, []byte("abc")))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		if out, err := (deflateDecompressor{1000}).Do(bytes.NewReader(data)); err == nil && len(out) > 1001 {
			t.Fatalf("%d bytes came of a message that may have 1000", len(out))
		}
	})
}
