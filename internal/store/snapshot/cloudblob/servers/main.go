// Command servers runs a command while emulators of S3 and Google Cloud Storage listen on free local ports. It passes
// their addresses in $TIDEMILL_TEST_S3 and $TIDEMILL_TEST_GS. The S3 emulator has a bucket named "chaos".
//
//	go run ./internal/store/snapshot/cloudblob/servers -moto moto_server -gcs fake-gcs-server -- go test -tags cloud ./internal/store/snapshot/cloudblob
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"sync"
	"time"
)

func main() {
	moto := flag.String("moto", "moto_server", "path of the moto_server executable")
	gcs := flag.String("gcs", "fake-gcs-server", "path of the fake-gcs-server executable")
	flag.Parse()
	if err := run(*moto, *gcs, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "servers:", err)
		os.Exit(1)
	}
}

func run(moto, gcs string, args []string) error {
	if len(args) == 0 {
		return errors.New("give a command to run")
	}
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Minute)
	defer cancel()
	s3, err := freePort()
	if err != nil {
		return err
	}
	gs, err := freePort()
	if err != nil {
		return err
	}
	for _, server := range [][]string{
		{moto, "-H", "127.0.0.1", "-p", s3},
		{gcs, "-scheme", "http", "-host", "127.0.0.1", "-port", gs, "-backend", "memory", "-public-host", "127.0.0.1:" + gs, "-log-level", "error"},
	} {
		cmd := exec.CommandContext(ctx, server[0], server[1:]...)
		if err := cmd.Start(); err != nil {
			return err
		}
		defer func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // Wait always returns an error after Kill
		}()
	}
	if err := requestWithRetry(ctx, http.MethodPut, "http://127.0.0.1:"+s3+"/chaos"); err != nil {
		return err
	}
	one, stop, err := startSerializingProxy(s3)
	if err != nil {
		return err
	}
	defer stop()
	if err := requestWithRetry(ctx, http.MethodGet, "http://127.0.0.1:"+gs+"/storage/v1/b?project=p"); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "TIDEMILL_TEST_S3="+one, "TIDEMILL_TEST_GS=http://127.0.0.1:"+gs,
		"AWS_ACCESS_KEY_ID=test", "AWS_SECRET_ACCESS_KEY=test")
	return cmd.Run()
}

// startSerializingProxy starts a proxy for moto that serializes modifying requests, and returns the proxy's address. moto checks
// for an object and writes it in two steps, so two concurrent create-only writes could both succeed, unlike on S3.
func startSerializingProxy(port string) (address string, stop func(), err error) {
	to, err := url.Parse("http://127.0.0.1:" + port)
	if err != nil {
		return "", nil, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	var turn sync.Mutex
	proxy := &httputil.ReverseProxy{ErrorLog: log.New(io.Discard, "", 0), Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(to)
		r.Out.Host = r.In.Host // the request's signature covers the Host header
	}}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			turn.Lock()
			defer turn.Unlock()
		}
		proxy.ServeHTTP(w, r)
	})}
	go server.Serve(l) //nolint:errcheck // Serve returns an error when the server is closed
	return "http://" + l.Addr().String(), func() { _ = server.Close() }, nil
}

func freePort() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	defer l.Close()
	_, p, err := net.SplitHostPort(l.Addr().String())
	return p, err
}

// requestWithRetry repeats a request until the server responds, and returns an error unless the status is 200.
func requestWithRetry(ctx context.Context, method, address string) error {
	for {
		req, err := http.NewRequestWithContext(ctx, method, address, http.NoBody)
		if err != nil {
			return err
		}
		resp, err := http.DefaultClient.Do(req)
		if err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
			return fmt.Errorf("%s: %s", address, resp.Status)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(100 * time.Millisecond):
		}
	}
}
