//go:build tensorflow

package tensorflow

import (
	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
)

// Built reports whether this program includes the engine.
const Built = true

// Driver returns this engine's driver. The first call loads the library. If that fails, Err gives the reason and a
// remedy.
func Driver() engine.Driver {
	d := engine.Driver{Name: Name}
	version, err := load()
	if err != nil {
		d.Err = err
		return d
	}
	own := profile(version)
	d.Version, d.Profiles = version, []string{own}
	d.Compile = func(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
		if o.Profile != "" && o.Profile != own {
			return nil, tidemill.Invalid("numeric profile %q is not available; the engine tensorflow offers %s on this machine", "train on a machine that offers this profile", o.Profile, own)
		}
		if s.Architecture.Kind == tidemill.Graph {
			return compileGraph(s, shape, version, o)
		}
		return compile(s, shape, version, o)
	}
	return d
}
