package source

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidemill/tidemill"
)

func TestProbe(t *testing.T) {
	failures := map[string]func(context.Context) (Info, error){
		"refused":     func(context.Context) (Info, error) { return Info{}, errors.New("refused") },
		"no registry": func(context.Context) (Info, error) { return Info{ReadFailure: errors.New("no registry")}, nil },
		"have not answered": func(ctx context.Context) (Info, error) {
			select {
			case <-ctx.Done():
			case <-time.After(3 * time.Second):
			}
			return Info{}, errors.New("have not answered")
		},
	}
	for want, fail := range failures {
		for _, lasts := range []time.Duration{0, 3 * time.Second, time.Hour} {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				info, err := Probe(t.Context(), func(ctx context.Context) (Info, error) {
					if time.Since(began) < lasts {
						return fail(ctx)
					}
					return Info{Name: "t"}, nil
				})
				if lasts < outageAfter && (err != nil || info.Name != "t") {
					t.Errorf("%s for %v: got %v, %v", want, lasts, info, err)
				}
				reported := errors.Is(err, tidemill.ErrUnavailable) && strings.Contains(err.Error(), want)
				if lasts > outageAfter && (!reported || time.Since(began) != outageAfter) {
					t.Errorf("%s: got %v after %v", want, err, time.Since(began))
				}
			})
		}
	}
}
