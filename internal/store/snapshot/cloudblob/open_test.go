//go:build !cloud

package cloudblob

import (
	"net/url"
	"strings"
	"testing"
)

// In a build without the cloud libraries, the error explains how to get a build that has them.
func TestAbsent(t *testing.T) {
	for _, s := range Schemes() {
		if _, err := Open(t.Context(), &url.URL{Scheme: s, Host: "b"}); err == nil || !strings.Contains(err.Error(), "-tags cloud") {
			t.Errorf("%s: %v", s, err)
		}
	}
}
