// Package peers embeds the scripts that run other systems on the benchmark's rows, and the lock files that pin their
// versions. Each system has its own lock file, and all but forecast.lock are installed into one Python environment.
//
// Each script runs one system once, in its own process, and prints one line of JSON. Their shared code is in peer.py.
// The distributed peers run as several processes, as delayed.py describes. lock.py generates the lock files.
package peers

import (
	"embed"
	"fmt"
	"os"
	"path/filepath"
)

//go:embed peer.py vw.py tf.py tf_bare.py torch_peer.py torch_history.py delayed.py tf_ps.py torch_ddp.py parquet_rows.py onnx_peer.py openblas.py quality.py boosting.py streams.py forecast.py anomalies.py recommend.py own_models.py own_model_speed.py keras_models.py torch_models.py payments.py sets.py whole_file.py feature*.py *.lock
var files embed.FS

// Unpack writes all scripts and lock files to dir, which must exist.
func Unpack(dir string) error {
	entries, err := files.ReadDir(".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		data, err := files.ReadFile(e.Name())
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, e.Name()), data, 0o644)
		}
		if err != nil {
			return fmt.Errorf("the peers' scripts cannot be written: %w", err)
		}
	}
	return nil
}

// Lock returns the contents of the named lock file.
func Lock(name string) ([]byte, error) { return files.ReadFile(name) }
