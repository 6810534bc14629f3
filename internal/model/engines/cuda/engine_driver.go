package cuda

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/compute/engine"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/kernels"
)

// Name is the prefix of the numeric profiles of GPUs.
const Name = "cuda"

// Driver describes this machine's GPUs. The first call loads NVIDIA's driver library. If no GPU is usable, Err gives
// the reason.
func Driver() engine.Driver {
	out := engine.Driver{Name: Name, Compile: Compile, Probe: probeAllGPUs}
	d, err := local.openDriver()
	if err != nil {
		out.Err = tidemill.Invalid("%v", driverErrorRemedy(err), err)
		return out
	}
	out.Version = fmt.Sprintf("%d.%d", d.Version/1000, d.Version%1000/10)
	for i, g := range d.Devices {
		out.Devices = append(out.Devices, describeGPU(d, i))
		if p := numericProfile(i); checkGPUSupported(g) == nil && !slices.Contains(out.Profiles, p) {
			out.Profiles = append(out.Profiles, p)
		}
	}
	if len(out.Profiles) == 0 {
		err := checkGPUSupported(d.Devices[0])
		out.Err = tidemill.Invalid("%v", driverErrorRemedy(err), err)
	}
	return out
}

// describeGPU returns a human-readable description of a GPU.
func describeGPU(d *driver.Driver, number int) string {
	g := d.Devices[number]
	return fmt.Sprintf("%s:%d %s, %.1f GB", Name, number, g.Name, float64(g.Memory)/1e9)
}

// NotReady returns the reason why an installed driver offers no GPU, if that may change. Otherwise it returns nil.
func NotReady() error {
	_, err := local.openDriver()
	if _, answered := errors.AsType[*driver.Error](err); !answered || errors.Is(err, driver.ErrOld) {
		return nil
	}
	return Driver().Err
}

// Again repeats the search for GPUs if none were found or the driver was lost. It reports whether a GPU is available.
func Again() bool {
	local.resetDriverIfFailed()
	return Driver().Err == nil
}

// numericProfile returns a device's numeric profile, which names everything that affects the bits of its results: the host's
// GOARCH and Go version, the compute capability, the driver version and the kernels' version.
func numericProfile(device int) string {
	d, err := local.openDriver()
	if err != nil || device >= len(d.Devices) {
		return ""
	}
	g := d.Devices[device]
	return strings.Join([]string{Name, runtime.GOARCH, runtime.Version(), fmt.Sprintf("sm_%d%d", g.Major, g.Minor), fmt.Sprint(d.Version), kernels.Version()}, "/")
}

// gpusMatchingSpec returns the numbers of the GPUs that match a spec's device setting and the profile want, or any profile if
// want is "". It returns an error if there are none. The error wraps tidemill.ErrInvalid if the spec is at fault.
func gpusMatchingSpec(key, want string) ([]int, error) {
	d, err := local.openDriver()
	if err != nil {
		return nil, err
	}
	if _, number, ok := strings.Cut(key, ":"); ok {
		n, err := strconv.Atoi(number)
		if err != nil || n < 0 || n >= len(d.Devices) {
			return nil, tidemill.Invalid("device %s does not exist on a worker's machine (number of GPUs: %d)", "write device: cuda, or do not use such workers", key, len(d.Devices))
		}
		if want != "" && numericProfile(n) != want {
			return nil, tidemill.Invalid("device %s has numeric profile %s, but the job uses %s", "write device: cuda, or use workers with one kind of GPU", key, numericProfile(n), want)
		}
		return []int{n}, nil
	}
	var numbers []int
	for i, g := range d.Devices {
		if checkGPUSupported(g) == nil && (want == "" || numericProfile(i) == want) {
			numbers = append(numbers, i)
		}
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("%w: no GPU has numeric profile %s", driver.ErrMissing, want)
	}
	return numbers, nil
}

// Compile plans the architecture of s. The device is opened only when a Stepper is created. Device errors are reported
// by the Stepper, because the device may recover.
func Compile(s *tidemill.Spec, shape engine.Shape, o engine.Options) (engine.Model, error) {
	p, err := engine.NewPlan(s, shape)
	if err != nil {
		return nil, err
	}
	if why := engine.WhyUnsupportedOnGPU(s); why != "" {
		return nil, tidemill.Invalid("%s", "write device: cpu", why)
	}
	m := &model{plan: p, device: s.Device, profile: o.Profile, multiply: multiplyFloat32}
	if m.profile == "" {
		m.profile = Name + "/any"
		if numbers, err := gpusMatchingSpec(s.Device, ""); err == nil {
			m.profile = numericProfile(numbers[0])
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
	device   string // the spec's device setting
	want     string // required numeric profile; "" accepts any
	profile  string
	multiply kernel // kernel for the matrix products of hidden and cross layers
}

func (m *model) Tables() []tidemill.TableSpec   { return m.plan.Tables }
func (m *model) Tensors() []tidemill.TensorSpec { return m.plan.Tensors }
func (m *model) UsesField(t, f int) bool        { return m.plan.Uses[t][f] }
func (m *model) Outputs() int                   { return m.plan.Outputs }
func (m *model) Profile() string                { return m.profile }
