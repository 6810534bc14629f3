package cuda

import (
	"errors"
	"fmt"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/engines/cuda/driver"
)

// probeAllGPUs loads the kernels on each GPU and runs one of them. It returns a *tidemill.InputError for each GPU that fails,
// or one for a driver that is installed but does not work. A machine without GPUs has no errors.
func probeAllGPUs() []error {
	d, err := local.openDriver()
	if errors.Is(err, driver.ErrMissing) {
		return nil
	} else if err != nil {
		return []error{tidemill.Invalid("%v", driverErrorRemedy(err), err)}
	}
	var failed []error
	for i := range d.Devices {
		if err := probeDevice(i); err != nil {
			failed = append(failed, tidemill.Invalid("%s cannot train: %v", driverErrorRemedy(err), describeGPU(d, i), err))
		}
	}
	return failed
}

// probeDevice adds three numbers on one GPU.
func probeDevice(number int) error {
	d := new(workspace)
	if err := d.acquireThreadAndStream(number); err != nil {
		return err
	}
	defer d.free()
	const terms, want = 3, 7
	d.requestCapacity(&d.in, terms+1)
	if err := d.growDeviceBuffers(); err != nil {
		return err
	}
	if err := d.pin(&d.up, 4*(terms+1)); err != nil {
		return err
	}
	values, sum := bytesAsFloats(d.up.Bytes), d.in.at+4*terms
	copy(values, []float32{1, 2, 4, 0})
	d.lane.Upload(d.in.at, d.up, 0, 4*(terms+1), d.stream)
	d.lane.Launch(d.gpu.functions[total], d.stream, driver.Grid{Threads: 128}, uint64(d.in.at), uint64(sum), 1, terms, 1)
	d.lane.Download(d.up, 4*terms, sum, 4, d.stream)
	d.lane.Sync(d.stream)
	if err := d.lane.Do(); err != nil {
		return fmt.Errorf("a test kernel fails: %w", err)
	}
	if got := values[terms]; got != want {
		return fmt.Errorf("a test kernel computed %v instead of %v", got, want)
	}
	return nil
}
