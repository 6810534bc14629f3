package remoteblob

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"gocloud.dev/blob/memblob"
	"google.golang.org/grpc/test/bufconn"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/net/rpc"
	"github.com/tidemill/tidemill/internal/store/snapshot/download"
	"github.com/tidemill/tidemill/internal/store/snapshot/storepb"
	"github.com/tidemill/tidemill/internal/store/snapshot/storetest"
)

// If the host's own download breaks off, the client continues it.
func TestHostsDownloadBreaks(t *testing.T) {
	there, faults := storetest.WithFaults(t, memblob.OpenBucket(nil))
	want := bytes.Repeat([]byte("0123456"), 100_000)
	if err := there.WriteAll(t.Context(), "x", want, nil); err != nil {
		t.Fatal(err)
	}
	conn, _ := serve(t, there)
	b := Open(conn)
	defer b.Close()
	faults.BreakDownloads(100_001, io.ErrUnexpectedEOF)
	if got, err := download.All(t.Context(), b, "x"); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

// A call to a host that hangs ends. Unless it writes, it is repeated.
func TestHostHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		var hangs atomic.Int64 // number of further calls that hang
		lis := bufconn.Listen(1 << 20)
		srv := rpc.NewServer(rpc.ServerConfig{Authorize: func(ctx context.Context, _ string) error {
			if hangs.Add(-1) >= 0 {
				<-ctx.Done()
			}
			return ctx.Err()
		}})
		storepb.RegisterStoreServer(srv, NewServer(memblob.OpenBucket(nil), BlobAuthorizers{}))
		go srv.Serve(lis)
		defer srv.Stop()
		conn, err := rpc.Dial("store:1", rpc.ClientConfig{Dialer: func(ctx context.Context, _ string) (net.Conn, error) { return lis.DialContext(ctx) }})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		b := Open(conn)
		defer b.Close()
		for _, size := range []int{1, 64 << 20} {
			hangs.Store(1)
			if err := b.WriteAll(ctx, "x", make([]byte, size), nil); !errors.Is(err, tidemill.ErrUnavailable) {
				t.Errorf("a write of %d bytes: %v", size, err)
			}
		}
		if err := b.WriteAll(ctx, "x", []byte("x"), nil); err != nil {
			t.Fatal(err)
		}
		for i, f := range []func() error{
			func() error { _, err := b.Attributes(ctx, "x"); return err },
			func() error { _, err := b.ReadAll(ctx, "x"); return err },
			func() error { _, err := b.List(nil).Next(ctx); return err },
			func() error { return b.Delete(ctx, "x") },
		} {
			hangs.Store(attempts)
			if err := f(); !errors.Is(err, tidemill.ErrUnavailable) {
				t.Errorf("call %d, which always hangs: %v", i, err)
			}
			hangs.Store(attempts - 1)
			if err := f(); err != nil {
				t.Errorf("call %d, which is answered at last: %v", i, err)
			}
		}
	})
}
