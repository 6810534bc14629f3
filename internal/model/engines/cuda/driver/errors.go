package driver

import (
	"errors"
	"fmt"
)

// Kinds of errors.
var (
	ErrMissing = errors.New("there is no GPU to compute on")
	ErrOld     = errors.New("the GPU or its driver is too old")
	ErrSetup   = errors.New("the GPU's driver is not ready for use")
	ErrBusy    = errors.New("the GPU is reserved by another process")
	ErrMemory  = errors.New("the GPU's memory is full")
	ErrLost    = errors.New("the GPU is lost") // after ErrLost, only a new driver process can use the GPU
)

// Error is an error code returned by a call of the library.
type Error struct {
	Call string // function name, such as cuMemAlloc_v2
	Code int
	Name string // name of the code, such as CUDA_ERROR_OUT_OF_MEMORY
	kind error
}

func (e *Error) Error() string {
	if e.kind == nil {
		return fmt.Sprintf("%s returned %s (%d)", e.Call, e.Name, e.Code)
	}
	return fmt.Sprintf("%v: %s returned %s (%d)", e.kind, e.Call, e.Name, e.Code)
}

func (e *Error) Unwrap() error { return e.kind }

// Remedy returns advice for this code, or "" if the advice for its kind applies.
func (e *Error) Remedy() string { return codes[e.Code].remedy }

const (
	checkMPS    = "check the MPS control daemon and its log, or run without MPS"
	checkFabric = "start the driver's daemons; a machine with NVSwitch needs nvidia-fabricmanager in the driver's version"
)

// codes classifies the values of CUresult. Each name comes from cuda.h, without the prefix CUDA_ERROR_; a test checks this.
// Any other code points to a bug in this program.
var codes = map[int]struct {
	name   string
	kind   error
	remedy string
}{
	2: {"OUT_OF_MEMORY", ErrMemory, ""},

	34:  {"STUB_LIBRARY", ErrMissing, "the library is the CUDA toolkit's stub; remove the folder stubs from LD_LIBRARY_PATH, and install NVIDIA's driver"},
	100: {"NO_DEVICE", ErrMissing, ""},
	101: {"INVALID_DEVICE", ErrMissing, "check CUDA_VISIBLE_DEVICES"},

	36:  {"CALL_REQUIRES_NEWER_DRIVER", ErrOld, ""},
	209: {"NO_BINARY_FOR_GPU", ErrOld, ""},
	218: {"INVALID_PTX", ErrOld, "update NVIDIA's driver; if it still rejects the kernels, report a bug with the output of nvidia-smi"},
	222: {"UNSUPPORTED_PTX_VERSION", ErrOld, ""},

	102: {"DEVICE_NOT_LICENSED", ErrSetup, "apply a licence to the virtual GPU; nvidia-smi -q shows its status"},
	221: {"JIT_COMPILER_NOT_FOUND", ErrSetup, "put the driver's libnvidia-ptxjitcompiler.so.1 on the library path; in a container, set NVIDIA_DRIVER_CAPABILITIES=compute,utility"},
	223: {"JIT_COMPILATION_DISABLED", ErrSetup, "unset CUDA_DISABLE_PTX_JIT"},
	304: {"OPERATING_SYSTEM", ErrSetup, "allow this process to open /dev/nvidia* and to lock memory; check its sandbox and ulimit -l"},
	800: {"NOT_PERMITTED", ErrSetup, "allow this process to open /dev/nvidia*"},
	801: {"NOT_SUPPORTED", ErrSetup, "this system or virtual GPU lacks a feature that training needs; use another GPU, or device: cpu"},
	802: {"SYSTEM_NOT_READY", ErrSetup, checkFabric},
	803: {"SYSTEM_DRIVER_MISMATCH", ErrSetup, "libcuda.so.1 and the kernel module have different versions; reboot after a driver update, and use the host's library in containers"},
	804: {"COMPAT_NOT_SUPPORTED_ON_DEVICE", ErrSetup, "this GPU cannot use the package cuda-compat; remove its folder from the library path"},
	805: {"MPS_CONNECTION_FAILED", ErrSetup, checkMPS},
	807: {"MPS_SERVER_NOT_READY", ErrSetup, checkMPS},
	919: {"FABRIC_NOT_READY", ErrSetup, checkFabric},

	46:  {"DEVICE_UNAVAILABLE", ErrBusy, ""},
	216: {"CONTEXT_ALREADY_IN_USE", ErrBusy, ""},
	808: {"MPS_MAX_CLIENTS_REACHED", ErrBusy, "stop other clients of the MPS server"},
	809: {"MPS_MAX_CONNECTIONS_REACHED", ErrBusy, "stop other clients of the MPS server"},

	3:   {"NOT_INITIALIZED", ErrLost, ""},
	4:   {"DEINITIALIZED", ErrLost, ""},
	214: {"ECC_UNCORRECTABLE", ErrLost, "the GPU's memory is faulty; see nvidia-smi -q -d ECC, and reset or replace the GPU"},
	220: {"NVLINK_UNCORRECTABLE", ErrLost, "a link between GPUs is faulty; see nvidia-smi nvlink -e, and reset the GPUs"},
	226: {"CONTAINED", ErrLost, ""},
	700: {"ILLEGAL_ADDRESS", ErrLost, ""},
	702: {"LAUNCH_TIMEOUT", ErrLost, "use smaller batches, or a GPU that drives no display"},
	709: {"CONTEXT_IS_DESTROYED", ErrLost, ""},
	710: {"ASSERT", ErrLost, ""},
	714: {"HARDWARE_STACK_ERROR", ErrLost, ""},
	715: {"ILLEGAL_INSTRUCTION", ErrLost, ""},
	716: {"MISALIGNED_ADDRESS", ErrLost, ""},
	717: {"INVALID_ADDRESS_SPACE", ErrLost, ""},
	718: {"INVALID_PC", ErrLost, ""},
	719: {"LAUNCH_FAILED", ErrLost, ""},
	721: {"TENSOR_MEMORY_LEAK", ErrLost, ""},
	806: {"MPS_RPC_FAILURE", ErrLost, checkMPS},
	810: {"MPS_CLIENT_TERMINATED", ErrLost, checkMPS},
	911: {"EXTERNAL_DEVICE", ErrLost, ""},
	999: {"UNKNOWN", ErrLost, ""},
}
