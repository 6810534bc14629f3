package rights

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/tidemill/tidemill"
)

func TestRights(t *testing.T) {
	var uris []*url.URL
	for _, s := range []string{"tidemill://right/produce/shop-*", "tidemill://right/manage/shop-%2A", "tidemill://right/train/clicks",
		"tidemill://role/admin", "tidemill://right/later/*", "tidemill://right/delete/[a-z]", "other://right/delete/*"} {
		u, err := url.Parse(s)
		if err != nil {
			t.Fatal(err)
		}
		uris = append(uris, u)
	}
	s := FromURIs(uris)
	if s.String() != "produce:shop-*, manage:shop-*, train:clicks" || s[0].URI().String() != uris[0].String() {
		t.Fatalf("rights %v, the first as %v", s, s[0].URI())
	}
	for right, want := range map[string]bool{
		"produce:shop-a": true, "view:shop-a": true, "train:clicks": true,
		"produce:shop": false, "produce:clicks": false, "train:clicks.dead": false, "predict:shop-a": false, "delete:a": false, "view:shop-a/../b": false,
	} {
		verb, name, _ := strings.Cut(right, ":")
		err := s.Check(verb, name)
		if (err == nil) != want || err != nil && (!errors.Is(err, tidemill.ErrDenied) || !strings.Contains(err.Error(), "the right "+right)) {
			t.Errorf("%s: %v", right, err)
		}
	}
	for _, bad := range []string{"", "produce", "produce:", "write:a", "produce:a/b", "produce:a[b]c", "produce:a b"} {
		if _, err := Parse(bad); !errors.Is(err, tidemill.ErrInvalid) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
