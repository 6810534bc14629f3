package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/connect"
	"github.com/tidemill/tidemill/internal/cli/modelctl"
	"github.com/tidemill/tidemill/internal/cli/parse"
	"github.com/tidemill/tidemill/internal/store/registry"
	"github.com/tidemill/tidemill/trainer/judge"
)

func newVersionLabelCommand(a *app) *cobra.Command {
	var (
		p      connect.Target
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
		Args: argCountValidator(2, 2, "MODEL@V", "NAME"),
		RunE: func(cmd *cobra.Command, given []string) error {
			model, version, err := parse.Model(given[0])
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
			if err := registry.CheckVersionLabel(name); err != nil {
				return err
			}
			n, err := registry.ParseVersion(version)
			if err != nil {
				return err
			}
			all, err := modelctl.SetVersionLabel(cmd.Context(), &p, judge.Label{Model: model, Name: name, Version: n, By: connect.UserName(), Why: why})
			if err != nil {
				return err
			}
			return a.printResult(map[string]any{"model": model, "labels": all}, func(w io.Writer) {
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
	addTargetNodeFlags(cmd, &p)
	cmd.Flags().StringVar(&why, "why", "", "reason to record")
	cmd.Flags().BoolVar(&remove, "remove", false, "remove the label")
	cmd.ValidArgsFunction = jobNameCompleter(&p)
	return cmd
}
