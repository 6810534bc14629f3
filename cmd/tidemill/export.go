package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"gocloud.dev/blob"
	"google.golang.org/grpc/codes"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/exported"
	"github.com/tidemill/tidemill/internal/rpc"
	"github.com/tidemill/tidemill/internal/snapshot"
	"github.com/tidemill/tidemill/internal/snapshot/remoteblob"
)

// exportedTo is the result of export.
type exportedTo struct {
	Model   string   `json:"model"`
	Version int64    `json:"version"`
	File    string   `json:"file"`
	Bytes   int64    `json:"bytes"`
	Probes  bool     `json:"probes"`
	Windows []string `json:"windows,omitempty"`
}

type exportFlags struct {
	peer
	store    string
	noProbes bool
}

func newExport(a *app) *cobra.Command {
	var f exportFlags
	cmd := &cobra.Command{
		Use:   "export MODEL[@V] FILE",
		Short: "Write a version to one file that predicts without a cluster",
		Long: `Write a stored version of a model to one self-contained file. V is a version number or a version
label; the default is the serving version, without its live updates.

predict and evaluate take the file in place of a model's name, serve answers requests with it, and
import adds it to another cluster. Python and Go programs can load it.

The file contains up to 16 rows of the topic, the version's probe rows. They verify the predictions
when the file is loaded, and explanations compare with them. --no-probes leaves them out.`,
		Example: `  tidemill export clicks clicks.tidemill
  tidemill export clicks@7 clicks.tidemill --no-probes
  tidemill predict clicks.tidemill --file new.csv`,
		Args: args(2, 2, "MODEL[@V]", "FILE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			c, err := f.connect()
			if err != nil {
				return err
			}
			defer c.close()
			out, err := f.export(cmd.Context(), c, given[0], given[1])
			if wire := (*rpc.Error)(nil); errors.As(err, &wire) && wire.Code == codes.Unimplemented {
				return tidemill.Invalid("the node at %s does not host the object store", "name the node that does with --server, or the bucket with --store", c.addr)
			} else if err != nil {
				return c.explain(cmd.Context(), err)
			}
			return a.result(out, out.tell)
		},
	}
	f.flags(cmd)
	cmd.Flags().StringVar(&f.store, "store", "", "URL of the object store, to read it directly (default: through the node, which must host it)")
	cmd.Flags().BoolVar(&f.noProbes, "no-probes", false, "leave out the version's sample of the topic's rows")
	cmd.ValidArgsFunction = f.completeModel
	return cmd
}

func (f *exportFlags) export(ctx context.Context, c *cluster, of, path string) (*exportedTo, error) {
	model, version, err := parseAnswering(of)
	if err != nil {
		return nil, err
	}
	var store *blob.Bucket
	if f.store == "" {
		store = remoteblob.Open(c.conn)
	} else if store, err = snapshot.OpenBucketFor(ctx, f.store, snapshot.ReadAccess); err != nil {
		return nil, err
	}
	defer store.Close()
	m, err := exported.Find(ctx, store, model, version)
	if err != nil {
		return nil, err
	}
	if f.noProbes {
		exported.DropProbes(m)
	}
	out := &exportedTo{Model: model, Version: m.Version.Number, File: path}
	out.Probes = slices.ContainsFunc(m.Blobs, func(b snapshot.Blob) bool { return b.Kind == snapshot.KindProbes })
	for _, column := range m.Spec.Columns {
		if column.Expr == "" {
			out.Windows = append(out.Windows, column.Name)
		}
	}
	out.Bytes, err = exported.WriteFile(ctx, path, store, m)
	return out, err
}

func (e *exportedTo) tell(w io.Writer) {
	fmt.Fprintf(w, "%s: version %d of model %s, %s bytes\n", e.File, e.Version, e.Model, count(e.Bytes))
	if e.Probes {
		fmt.Fprintln(w, "it contains up to 16 rows of the topic; --no-probes leaves them out")
	}
	if len(e.Windows) > 0 {
		fmt.Fprintf(w, "requests must contain its windowed aggregates (%s); predict --replay computes them from earlier rows\n", clip(strings.Join(e.Windows, ", "), 80))
	}
}
