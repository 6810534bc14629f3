//go:build tensorflow

package tensorflow

// #include <dlfcn.h>
// #include <stdbool.h>
// #include <stdlib.h>
// #include "tensorflow/c/c_api.h"
//
// static int call_with_int(void *f, int x) { return ((int (*)(int))f)(x); }
// static int call_for_int(void *f, int *out) { return ((int (*)(int *))f)(out); }
// static void call_with_bool(void *f, bool x) { ((void (*)(bool))f)(x); }
// static int device_name(void *get, void *name, int number, char *out, int room) {
// 	int device;
// 	int failed = ((int (*)(int *, int))get)(&device, number);
// 	return failed ? failed : ((int (*)(char *, int, int))name)(out, room, device);
// }
import "C"

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"unsafe"
)

// This file calls NVIDIA's driver, and those functions of TensorFlow that its binding lacks.

// sharedLibrary is a library that stays open until the process ends.
type sharedLibrary struct{ handle unsafe.Pointer }

// openLibrary opens a library from the loader's search path, and reports whether it could. It finds a library that is already
// open by its name alone.
func openLibrary(name string) (sharedLibrary, bool) {
	text := C.CString(name)
	defer C.free(unsafe.Pointer(text))
	handle := C.dlopen(text, C.RTLD_LAZY|C.RTLD_LOCAL)
	return sharedLibrary{handle}, handle != nil
}

// functions returns the addresses of the named functions, or an error that names the first missing one.
func (l sharedLibrary) functions(names ...string) ([]unsafe.Pointer, error) {
	var found []unsafe.Pointer
	for _, name := range names {
		text := C.CString(name)
		f := C.dlsym(l.handle, text)
		C.free(unsafe.Pointer(text))
		if f == nil {
			return nil, fmt.Errorf("it lacks the function %s", name)
		}
		found = append(found, f)
	}
	return found, nil
}

// nvidiaDriver describes the driver that TensorFlow would use.
type nvidiaDriver struct {
	version int      // newest version of CUDA that it supports, as 1000 × major + 10 × minor
	gpus    []string // name of each GPU
}

// queryDriver lists the GPUs of NVIDIA's driver, without creating a context on any. It finds none if there is no driver.
var queryDriver = sync.OnceValues(func() (d nvidiaDriver, err error) {
	library, ok := openLibrary("libcuda.so.1")
	if !ok {
		return d, nil
	}
	f, err := library.functions("cuInit", "cuDriverGetVersion", "cuDeviceGetCount", "cuDeviceGet", "cuDeviceGetName")
	if err != nil {
		return d, err
	}
	initialize, getVersion, getCount, getDevice, getName := f[0], f[1], f[2], f[3], f[4]
	const stubLibrary, noDevice = 34, 100 // values of CUresult
	switch code := C.call_with_int(initialize, 0); code {
	case 0:
	case stubLibrary, noDevice:
		return d, nil
	default:
		return d, fmt.Errorf("cuInit returned error %d", int(code))
	}
	var version, count C.int
	if C.call_for_int(getVersion, &version) != 0 || C.call_for_int(getCount, &count) != 0 {
		return d, errors.New("it does not report its version and its GPUs")
	}
	d.version = int(version)
	for number := range count {
		var name [256]C.char
		if code := C.device_name(getDevice, getName, number, &name[0], C.int(len(name)-1)); code != 0 {
			return d, fmt.Errorf("cuDeviceGetName returned error %d", int(code))
		}
		d.gpus = append(d.gpus, C.GoString(&name[0]))
	}
	return d, nil
})

// The minor versions of TensorFlow 2 whose wheels need cuda12Libraries, and the oldest driver that runs these libraries.
const (
	firstOnCUDA12, lastOnCUDA12 = 18, 22
	cuda12Driver                = 12000
)

// cuda12Libraries lists the libraries without which TensorFlow uses no GPU, each with its folder in pip's package nvidia.
var cuda12Libraries = []struct{ folder, name string }{
	{"cuda_runtime", "libcudart.so.12"},
	{"cublas", "libcublas.so.12"},
	{"cublas", "libcublasLt.so.12"},
	{"cufft", "libcufft.so.11"},
	{"cusolver", "libcusolver.so.11"},
	{"cusparse", "libcusparse.so.12"},
	{"cudnn", "libcudnn.so.9"},
}

// missingCUDALibraries returns those of cuda12Libraries that the TensorFlow in dir would not find. Like TensorFlow, it looks in
// pip's packages beside dir, and on the loader's search path.
func missingCUDALibraries(dir string) (missing []string) {
	if resolved, err := filepath.EvalSymlinks(dir); err == nil {
		dir = resolved
	}
	for _, l := range cuda12Libraries {
		inPackages := func(up string) bool {
			_, err := os.Stat(filepath.Join(dir, up, "nvidia", l.folder, "lib", l.name))
			return err == nil
		}
		if inPackages("..") || inPackages("../..") {
			continue
		}
		if _, ok := openLibrary(l.name); !ok {
			missing = append(missing, l.name)
		}
	}
	return missing
}

// hasGPUKernels reports whether TensorFlow was built for GPUs, unlike the wheel tensorflow-cpu.
func hasGPUKernels() bool {
	op, status := C.CString("MatMul"), C.TF_NewStatus()
	defer C.free(unsafe.Pointer(op))
	defer C.TF_DeleteStatus(status)
	kernels := C.TF_GetRegisteredKernelsForOp(op, status)
	if kernels == nil {
		return false
	}
	defer C.TF_DeleteBuffer(kernels)
	const gpuKernel = "\x12\x03GPU" // the field device_type of a serialized KernelDef
	return bytes.Contains(C.GoBytes(kernels.data, C.int(kernels.length)), []byte(gpuKernel))
}

// makeGPUResultsExact switches TensorFlow's deterministic ops on, and TF32 off, which would round the factors of matrix
// products to 10 bits. Both settings apply to the whole process, and only C++ functions change them.
func makeGPUResultsExact() error {
	library, ok := openLibrary("libtensorflow_framework.so.2")
	if !ok {
		return errors.New("libtensorflow_framework.so.2 is not loaded")
	}
	f, err := library.functions("_ZN3tsl19EnableOpDeterminismEb", "_ZN3tsl32enable_tensor_float_32_executionEb")
	if err != nil {
		return err
	}
	enableDeterminism, enableTF32 := f[0], f[1]
	C.call_with_bool(enableDeterminism, true)
	C.call_with_bool(enableTF32, false)
	return nil
}
