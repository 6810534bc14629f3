package cuda

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/engine"
	"github.com/tidemill/tidemill/internal/engine/cuda/driver"
	"github.com/tidemill/tidemill/internal/engine/cuda/kernels"
)

// Name begins the numeric profiles of GPUs.
const Name = "cuda"

// Driver is what this machine has of GPUs. The driver's library is opened by the first call; where there is none to use, Err
// says why.
func Driver() engine.Driver {
	out := engine.Driver{Name: Name, Compile: Compile, Probe: probe}
	d, err := local.open()
	if err != nil {
		out.Err = tidemill.Invalid("%v", remedy(err), err)
		return out
	}
	out.Version = fmt.Sprintf("%d.%d", d.Version/1000, d.Version%1000/10)
	for i, g := range d.Devices {
		out.Devices = append(out.Devices, describe(d, i))
		if p := profile(i); tooOld(g) == nil && !slices.Contains(out.Profiles, p) {
			out.Profiles = append(out.Profiles, p)
		}
	}
	if len(out.Profiles) == 0 {
		err := tooOld(d.Devices[0])
		out.Err = tidemill.Invalid("%v", remedy(err), err)
	}
	return out
}

// describe names a GPU for people.
func describe(d *driver.Driver, number int) string {
	g := d.Devices[number]
	return fmt.Sprintf("%s:%d %s, %.1f GB", Name, number, g.Name, float64(g.Memory)/1e9)
}

// Again looks for GPUs anew where there were none or they were lost, and reports whether there are some.
func Again() bool {
	local.again()
	return Driver().Err == nil
}

// profile is what the bits of a device's results depend on: its kind, the driver that compiles the kernels for it, these, and
// what is computed beside it.
func profile(device int) string {
	d, err := local.open()
	if err != nil || device >= len(d.Devices) {
		return ""
	}
	g := d.Devices[device]
	return strings.Join([]string{Name, runtime.GOARCH, runtime.Version(), fmt.Sprintf("sm_%d%d", g.Major, g.Minor), fmt.Sprint(d.Version), kernels.Version()}, "/")
}

// candidates returns the numbers of the GPUs that fit a spec's key device and a profile ("": any), at least one. An error that wraps
// tidemill.ErrInvalid is the spec's.
func candidates(key, want string) ([]int, error) {
	d, err := local.open()
	if err != nil {
		return nil, err
	}
	if _, number, ok := strings.Cut(key, ":"); ok {
		n, err := strconv.Atoi(number)
		if err != nil || n < 0 || n >= len(d.Devices) {
			return nil, tidemill.Invalid("device %s, and a worker's machine has %d", "write device: cuda, or leave such workers out", key, len(d.Devices))
		}
		if want != "" && profile(n) != want {
			return nil, tidemill.Invalid("device %s computes as %s, and the job as %s", "write device: cuda, or use workers with one kind of GPU", key, profile(n), want)
		}
		return []int{n}, nil
	}
	var numbers []int
	for i, g := range d.Devices {
		if tooOld(g) == nil && (want == "" || profile(i) == want) {
			numbers = append(numbers, i)
		}
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("%w: none computes as %s", driver.ErrMissing, want)
	}
	return numbers, nil
}

// Compile plans the architecture of s. The device is looked for when a Stepper is made, and what is wrong with it is the
// Stepper's error: it may come back.
func Compile(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
	p, err := engine.NewPlan(s, shape)
	if err != nil {
		return nil, err
	}
	if why := engine.UnsupportedOnGPU(s); why != "" {
		return nil, tidemill.Invalid("%s", "write device: cpu", why)
	}
	m := &model{plan: p, device: s.Device, profile: o.Profile, multiply: multiplyFloat32}
	if m.profile == "" {
		m.profile = Name + "/any"
		if numbers, err := candidates(s.Device, ""); err == nil {
			m.profile = profile(numbers[0])
		}
	}
	m.want = o.Profile
	switch s.Architecture.Precision {
	case tidemill.TF32:
		m.multiply = multiplyTF32
	case tidemill.BFloat16:
		m.multiply = multiplyBFloat16
	}
	return m, nil
}

// model implements engine.Model.
type model struct {
	plan     *engine.Plan
	device   string // the spec's key
	want     string // profile, "": any
	profile  string
	multiply kernel // of hidden and cross layers
}

func (m *model) Tables() []tidemill.TableSpec   { return m.plan.Tables }
func (m *model) Tensors() []tidemill.TensorSpec { return m.plan.Tensors }
func (m *model) UsesField(t, f int) bool        { return m.plan.Uses[t][f] }
func (m *model) Outputs() int                   { return m.plan.Outputs }
func (m *model) Profile() string                { return m.profile }
