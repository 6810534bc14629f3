package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/oipclient"
	"github.com/tidemill/tidemill/internal/registry"
	"github.com/tidemill/tidemill/internal/retry"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/judge"
)

func newLabel(a *app) *cobra.Command {
	var (
		p      peer
		why    string
		remove bool
	)
	cmd := &cobra.Command{
		Use:   "label MODEL@V NAME",
		Short: "Give a version a label that requests can select",
		Long: `Give a version a label, such as canary. Requests in every protocol can select the version by this
label, regardless of the gate's decision on it. Requests that name no version are not affected.

If another version has the label, the label moves immediately. A labelled version stays loaded in
serving, and its files are retained. The user who set the label is recorded.`,
		Example: `  tidemill label clicks@12 canary --why "first look with real users"
  tidemill predict clicks@canary --file new.csv
  tidemill label clicks canary --remove`,
		Args: args(2, 2, "MODEL@V", "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			model, version, err := parseModel(given[0])
			if err != nil {
				return err
			}
			name := given[1]
			switch {
			case remove && version != "":
				return tidemill.Invalid("--remove takes a model without a version", fmt.Sprintf("write: tidemill label %s %s --remove", model, name))
			case !remove && version == "":
				return tidemill.Invalid("label needs a version", fmt.Sprintf("name one of `tidemill versions %s`, as %s@N", model, model))
			}
			if err := registry.CheckLabel(name); err != nil {
				return err
			}
			n, err := registry.ParseVersion(version)
			if err != nil {
				return err
			}
			c, err := p.connect()
			if err != nil {
				return err
			}
			defer c.close()
			ctx, cancel := context.WithTimeout(cmd.Context(), callTimeout)
			defer cancel()
			all, err := whileNotReady(ctx, readyTimeout, func() (map[string]int64, error) {
				return c.near.Label(ctx, judge.Label{Model: model, Name: name, Version: n, By: operator(), Why: why})
			})
			if wire := (*rpc.Error)(nil); errors.As(err, &wire) && wire.Code == codes.Unimplemented {
				return tidemill.Invalid("the node at %s is older than this program and knows no labels", "bring it up to date", c.addr)
			}
			if err != nil {
				return c.explain(ctx, err)
			}
			if !remove {
				p.answers(ctx, model, name)
			}
			return a.result(map[string]any{"model": model, "labels": all}, func(w io.Writer) {
				var words []string
				for _, l := range slices.Sorted(maps.Keys(all)) {
					words = append(words, fmt.Sprintf("%s is version %d", l, all[l]))
				}
				if len(words) == 0 {
					words = []string{"no version has a label"}
				}
				fmt.Fprintf(w, "%s: %s\n", model, strings.Join(words, ", "))
			})
		},
	}
	p.flags(cmd)
	cmd.Flags().StringVar(&why, "why", "", "reason to record")
	cmd.Flags().BoolVar(&remove, "remove", false, "remove the label")
	cmd.ValidArgsFunction = p.completeModel
	return cmd
}

// answers waits until the node of the data directory answers to a label, so that the next command can use it. Other nodes hear of it as
// soon; nobody waits where none can be asked.
func (p *peer) answers(ctx context.Context, model, label string) {
	if p.server != "" {
		return
	}
	addr, err := p.serving()
	if err != nil {
		return
	}
	conn, err := p.dial(addr)
	if err != nil {
		return
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	for wait := (retry.Backoff{First: 20 * time.Millisecond, Most: time.Second}); ; {
		_, err := oipclient.New(conn).Inputs(ctx, model, label)
		if !errors.Is(err, tidemill.ErrInvalid) && !errors.Is(err, tidemill.ErrNotReady) || !wait.Wait(ctx) {
			return
		}
	}
}
