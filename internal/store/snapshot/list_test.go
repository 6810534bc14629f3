package snapshot

import (
	"context"
	"errors"
	"io"
	"net/url"
	"testing"

	"gocloud.dev/blob"
	"gocloud.dev/blob/driver"
	"gocloud.dev/gcerrors"

	"github.com/tidemill/tidemill"
)

// hungUp is a store whose server closes the connection instead of answering a listing.
type hungUp struct{ driver.Bucket }

func (hungUp) ListPaged(context.Context, *driver.ListOptions) (*driver.ListPage, error) {
	return nil, &url.Error{Op: "Get", URL: "store", Err: io.EOF}
}
func (hungUp) ErrorCode(error) gcerrors.ErrorCode { return gcerrors.Unknown }
func (hungUp) Close() error                       { return nil }

// The EOF of a broken connection is not the end of a listing.
func TestABrokenListingIsNotEmpty(t *testing.T) {
	b := blob.NewBucket(hungUp{})
	defer b.Close()
	if err := List(t.Context(), b, "jobs/", func(string) error { return nil }); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("List: %v", err)
	}
	if _, err := ListFolders(t.Context(), b, "jobs/"); !errors.Is(err, tidemill.ErrUnavailable) {
		t.Errorf("Folders: %v", err)
	}
}
