package cloudblob

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/system/retry"
)

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// A request may take any time while it makes progress. One that stalls or breaks ends with an error that is retried.
func TestStallLimit(t *testing.T) {
	const text = "more bytes than seconds in the limit"
	slowly := func(req *http.Request, r io.Reader) io.Reader {
		return iotest.OneByteReader(readerFunc(func(p []byte) (int, error) {
			if !retry.Sleep(req.Context(), stallLimit/2) {
				return 0, req.Context().Err()
			}
			return r.Read(p)
		}))
	}
	silence := func(req *http.Request) io.Reader {
		return readerFunc(func([]byte) (int, error) {
			<-req.Context().Done()
			return 0, req.Context().Err()
		})
	}
	for name, c := range map[string]struct {
		fails bool
		serve func(*http.Request) (io.Reader, error)
	}{
		"slow download": {false, func(req *http.Request) (io.Reader, error) { return slowly(req, strings.NewReader(text)), nil }},
		"slow upload": {false, func(req *http.Request) (io.Reader, error) {
			_, err := io.ReadAll(slowly(req, req.Body))
			return http.NoBody, err
		}},
		"no answer": {true, func(req *http.Request) (io.Reader, error) {
			_, err := io.ReadAll(silence(req))
			return nil, err
		}},
		"closed connection": {true, func(*http.Request) (io.Reader, error) { return nil, io.EOF }},
		"no body":           {true, func(req *http.Request) (io.Reader, error) { return silence(req), nil }},
		"stalled body": {true, func(req *http.Request) (io.Reader, error) {
			return io.MultiReader(strings.NewReader(text), silence(req)), nil
		}},
		"cut body": {true, func(*http.Request) (io.Reader, error) {
			return io.MultiReader(strings.NewReader(text), iotest.ErrReader(io.ErrUnexpectedEOF)), nil
		}},
	} {
		synctest.Test(t, func(t *testing.T) {
			req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "/", strings.NewReader(text))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := stallLimited(func(req *http.Request) (*http.Response, error) {
				body, err := c.serve(req)
				return &http.Response{Body: io.NopCloser(body)}, err
			}).RoundTrip(req)
			if err == nil {
				defer resp.Body.Close()
				retry.Sleep(t.Context(), 2*stallLimit) // the reader's own pauses do not count
				_, err = io.ReadAll(resp.Body)
			}
			_, broken := errors.AsType[brokenRequestError](err)
			if broken != c.fails || broken != (err != nil) || broken && !errors.Is(err, tidemill.ErrUnavailable) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
