package main

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/start"
	"github.com/tidemill/tidemill/internal/net/rights"
	"github.com/tidemill/tidemill/internal/net/rpc"
)

func newCertsCommand(a *app) *cobra.Command {
	cfg := rpc.CertConfig{}
	var days int
	var renew bool
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create a development CA and certificates for a cluster's nodes and users",
		Long: `Create certificates, and a certificate authority (ca.pem and ca-key.pem) to sign them unless the
directory already has one.

Without --role, the command creates the set for a whole cluster: one certificate per node role,
"node" for nodes with all roles, "admin" for users who run commands and produce rows, and "client"
for clients that request predictions. With --role, it creates one certificate per given role.
Add --name to get a single certificate for all of these roles.

With --name and --right, it creates a certificate for a producer or a team, limited to the topics,
jobs and models that the rights name. A right is VERB:NAME, and * in NAME matches any text.

Pass NAME.pem to --tls-cert, NAME-key.pem to --tls-key and ca.pem to --tls-ca. Key files are
readable only by their owner. Keep ca-key.pem off the nodes: this key can sign a certificate for
any role. Without --renew, existing files are never overwritten.

With --renew, the command extends the directory's certificates under the same authority, or those
that --name or --role selects. Their keys, roles and rights stay, and --host adds hosts. Copy the
listed certificates to the nodes in any order: old and new ones trust each other, and running nodes
reload them. If the authority would expire before them, it is renewed too; then also copy ca.pem.`,
		Example: `  tidemill certs --dir certs --host 10.0.0.5 --host ps1.example
  tidemill certs --dir certs --role worker --name worker7 --host 10.0.0.7
  tidemill certs --dir certs --name shop --right 'produce:shop-*,train:shop-*,manage:shop-*'
  tidemill certs --dir certs --renew`,
		Args: argCountValidator(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if days < 1 || days > 36500 {
				return tidemill.Invalid("--days %d is out of range", "give a number from 1 to 36500", days)
			}
			if !renew || cmd.Flags().Changed("days") {
				cfg.Life = time.Duration(days) * 24 * time.Hour
			}
			issue := rpc.MakeCerts
			if renew {
				issue = rpc.RenewCerts
			}
			made, err := issue(cfg)
			if errors.Is(err, tidemill.ErrExists) {
				return start.InvalidSettingError{Err: err}
			}
			if err != nil {
				return err
			}
			if a.json {
				return printJSONLines(a, made)
			}
			showCerts(a.textWriter(), made)
			if renew {
				fmt.Fprintln(a.textWriter(), "\nCopy the files of the first column to the nodes and users that have them. The keys are unchanged.")
			}
			return nil
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&cfg.Dir, "dir", "certs", "output directory, created if missing")
	fl.StringSliceVar(&cfg.Roles, "role", nil, "roles to make certificates for: "+strings.Join(rpc.Roles(), ", ")+" (default: the whole set)")
	fl.StringSliceVar(&cfg.Rights, "right", nil, "rights of the certificate, each VERB:NAME; the verbs are "+strings.Join(rights.AllVerbs(), ", "))
	fl.StringVar(&cfg.Name, "name", "", "file name of a single certificate for all the roles given")
	fl.StringSliceVar(&cfg.Hosts, "host", nil, "host names and IP addresses of the nodes, in addition to localhost, 127.0.0.1 and ::1")
	fl.IntVar(&days, "days", 365, "how long the certificates are valid; with --renew, a longer former lifetime is the default")
	fl.BoolVar(&renew, "renew", false, "extend the directory's certificates under the same authority")
	_ = cmd.MarkFlagDirname("dir")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(rpc.Roles(), cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

func showCerts(w io.Writer, made []rpc.Certificate) {
	var rows [][]string
	for _, c := range made {
		roles := strings.Join(slices.Concat(c.Roles, c.Rights), ", ")
		if roles == "" {
			roles = "certificate authority"
		}
		rows = append(rows, []string{c.Cert, c.Key, "until " + display.Time(c.Expires), roles})
	}
	display.PrintTable(w, nil, rows)
}
