package access

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/tidemill/tidemill"
)

func TestRules(t *testing.T) {
	rules, err := Parse([]byte(`
# the shop
{"name": "shop", "token": "` + Hash("secret") + `", "models": ["clicks", "price-*"], "may": ["predict", "describe"]}
{"name": "nodes", "certificate": "client", "may": ["predict"]}
{"name": "probes", "may": ["probe"]}
`))
	if err != nil {
		t.Fatal(err)
	}
	shop, other, client := &Caller{Token: "secret"}, &Caller{Token: "secrets"}, &Caller{Names: []string{"somebody", "client"}}
	for _, c := range []struct {
		who         *Caller
		verb, model string
		want        codes.Code
	}{
		{shop, "predict", "clicks", codes.OK}, {shop, "predict", "price-eu", codes.OK}, {shop, "predict", "fraud", codes.PermissionDenied}, {shop, "predict", "", codes.OK},
		{shop, "watch", "", codes.PermissionDenied}, {other, "predict", "clicks", codes.Unauthenticated}, {&Caller{}, "predict", "clicks", codes.Unauthenticated},
		{&Caller{}, "probe", "", codes.OK}, {other, "probe", "fraud", codes.OK}, {client, "predict", "fraud", codes.OK}, {client, "describe", "fraud", codes.PermissionDenied},
	} {
		err := CheckAllowed(rules, c.who, c.verb, c.model)
		got := status.Code(err)
		if errors.Is(err, tidemill.ErrDenied) {
			got = codes.PermissionDenied
		}
		if got != c.want {
			t.Errorf("%+v: %s of %q: %v, want %v", c.who, c.verb, c.model, err, c.want)
		}
	}
	if err := CheckAllowed(nil, shop, "probe", ""); status.Code(err) != codes.Unauthenticated {
		t.Errorf("without a rule: %v", err)
	}
}

func TestBadRulesAreRefused(t *testing.T) {
	for _, line := range []string{
		`{"name": "x", "may": ["everything"]}`, `{"name": "x", "may": []}`, `{"name": "x", "tokens": "y", "may": ["probe"]}`,
		`{"name": "x", "token": "secret", "may": ["probe"]}`, `{"name": "x", "models": ["["], "may": ["probe"]}`, `x`,
	} {
		if _, err := Parse([]byte("\n" + line)); !errors.Is(err, tidemill.ErrInvalid) || !strings.Contains(err.Error(), "line 2") {
			t.Errorf("%s: %v", line, err)
		}
	}
}

// A token that is removed from the file stops working. A damaged file leaves the previous rules in force.
func TestFileIsReadAgain(t *testing.T) {
	name := filepath.Join(t.TempDir(), "access")
	token, kept := NewToken()
	rule := `{"name": "a", "token": "` + kept + `", "may": ["predict"]}`
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(rule)
	warned := 0
	f, err := Open(name, func(error) { warned++ })
	if err != nil {
		t.Fatal(err)
	}
	r := httptest.NewRequest("GET", "/", nil)
	r.SetBasicAuth("anybody", token)
	ctx := WithRequestCredentials(context.Background(), r)
	if err := f.Check(ctx, "predict", "m"); err != nil {
		t.Fatal(err)
	}
	write(rule + "\nno rule")
	f.checkedAt = time.Time{}
	if err := f.Check(ctx, "predict", "m"); err != nil || warned != 1 {
		t.Errorf("%v, %d warnings", err, warned)
	}
	write("# nobody")
	f.checkedAt = time.Time{}
	if err := f.Check(ctx, "predict", "m"); status.Code(err) != codes.Unauthenticated {
		t.Error(err)
	}
}
