package main

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidemill/tidemill/internal/cli/display"
	"github.com/tidemill/tidemill/internal/cli/modelctl"
)

func newExportCommand(a *app) *cobra.Command {
	var f modelctl.ExportOptions
	cmd := &cobra.Command{
		Use:   "export MODEL[@V] FILE",
		Short: "Write a version to one file that predicts without a cluster",
		Long: `Write a stored version of a model to one self-contained file. V is a version number or a version
label; the default is the serving version, without its live updates.

predict and evaluate take the file in place of a model's name, serve answers requests with it, and
import adds it to another cluster. Python and Go programs can load it.

The file holds no row of the topic. It has 16 synthetic probe rows, which verify the predictions
when the file is loaded, and with which explanations compare. --no-probes leaves them out.`,
		Example: `  tidemill export clicks clicks.tidemill
  tidemill export clicks@7 clicks.tidemill --no-probes
  tidemill predict clicks.tidemill --file new.csv`,
		Args: argCountValidator(2, 2, "MODEL[@V]", "FILE"),
		RunE: func(cmd *cobra.Command, given []string) error {
			f.Model, f.Path = given[0], given[1]
			out, err := modelctl.Export(cmd.Context(), f)
			if err != nil {
				return err
			}
			return a.printResult(out, func(w io.Writer) { showExportedModelSummary(w, out) })
		},
	}
	addTargetNodeFlags(cmd, &f.Target)
	cmd.Flags().StringVar(&f.Store, "store", "", "URL of the object store, to read it directly (default: through the node, which must host it)")
	cmd.Flags().BoolVar(&f.NoProbes, "no-probes", false, "leave out the synthetic probe rows, and do not load the version")
	cmd.ValidArgsFunction = jobNameCompleter(&f.Target)
	return cmd
}

// otherFormats names the formats that a file's extension promises, and that export does not write.
var otherFormats = map[string]string{
	".onnx": "ONNX", ".pmml": "PMML", ".json": "JSON", ".pkl": "a pickle", ".joblib": "a pickle", ".pt": "a PyTorch file", ".pth": "a PyTorch file",
	".pb": "a TensorFlow file", ".tflite": "a TensorFlow Lite file", ".h5": "a Keras file", ".keras": "a Keras file", ".safetensors": "a safetensors file",
}

func showExportedModelSummary(w io.Writer, e *modelctl.Exported) {
	fmt.Fprintf(w, "%s: version %d of model %s, %s bytes\n", e.File, e.Version, e.Model, display.Count(e.Bytes))
	if format := otherFormats[strings.ToLower(filepath.Ext(e.File))]; format != "" {
		fmt.Fprintf(w, "despite its name, the file is not %s: it has Tidemill's own format, which only Tidemill reads\n", format)
	}
	if !e.Probes {
		fmt.Fprintln(w, "it has no probe rows, so its predictions are not verified when it is loaded, and cannot be explained")
	}
	if len(e.Windows) > 0 {
		fmt.Fprintf(w, "requests must contain its windowed aggregates (%s); predict --replay computes them from earlier rows\n", display.TruncateWithEllipsis(strings.Join(e.Windows, ", "), 80))
	}
}
