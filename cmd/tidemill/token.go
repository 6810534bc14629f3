package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/net/access"
)

func newTokenCommand(a *app) *cobra.Command {
	var (
		rule access.Rule
		file string
	)
	cmd := &cobra.Command{
		Use:   "token NAME",
		Short: "Create an access token for clients that predict or append",
		Long: `Create a token, print it, and add a rule for it to the access file that nodes read with
start --access. The file stores only the token's hash. Nodes reload the file when it changes, so
removing a line revokes its token.

A node with an access file refuses every request that no rule allows. A rule without a token applies
to all clients. For example, this rule admits the health checks of load balancers: {"name":
"probes", "may": ["probe"]}`,
		Example: `  tidemill token shop --access access.jsonl --models clicks --may predict,describe
  tidemill token checkout --access access.jsonl --topics payments --may produce
  tidemill start --access access.jsonl
  curl -H "Authorization: Bearer TOKEN" localhost:8501/v2/models/clicks`,
		Args: argCountValidator(1, 1, "NAME"),
		RunE: func(_ *cobra.Command, given []string) error {
			rule.Name = given[0]
			token, err := start.CreateAccessToken(file, rule)
			if err != nil {
				return err
			}
			return a.printResult(map[string]string{"name": rule.Name, "token": token}, func(w io.Writer) { fmt.Fprintln(w, token) })
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&file, "access", "access.jsonl", "access file to add the rule to, created if missing")
	fl.StringSliceVar(&rule.Models, "models", nil, "models that the token may access; patterns such as shop-* work (default all)")
	fl.StringSliceVar(&rule.Topics, "topics", nil, "topics that the token may append to or read, with --may produce or read; patterns such as shop-* work")
	fl.StringSliceVar(&rule.May, "may", []string{"predict", "describe", "probe"}, "permissions: probe, describe, predict, watch (metrics and the web page), produce (append to --topics), read (see values that models look up in --topics), or profile (/debug/pprof)")
	_ = cmd.MarkFlagFilename("access")
	return cmd
}
