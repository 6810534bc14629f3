package driver

import (
	"errors"
	"fmt"
)

// Kinds of errors.
var (
	ErrMissing = errors.New("there is no GPU to compute on")
	ErrOld     = errors.New("the GPU or its driver is too old")
	ErrBusy    = errors.New("the GPU is used by somebody else alone")
	ErrMemory  = errors.New("the GPU's memory is full")
	ErrLost    = errors.New("the GPU is lost")
)

// Error is what a call of the library returned.
type Error struct {
	Call string // such as cuMemAlloc_v2
	Code int
	Name string // such as CUDA_ERROR_OUT_OF_MEMORY
	kind error
}

func (e *Error) Error() string {
	if e.kind == nil {
		return fmt.Sprintf("%s returned %s (%d)", e.Call, e.Name, e.Code)
	}
	return fmt.Sprintf("%v: %s returned %s (%d)", e.kind, e.Call, e.Name, e.Code)
}

func (e *Error) Unwrap() error { return e.kind }

// codeNoMemory is a code of the library (cuda.h, CUresult).
const codeNoMemory = 2

// kindOf says what can be done about a code. What is not listed is a mistake of the caller's, or damage that nobody knows.
func kindOf(code int) error {
	switch code {
	case codeNoMemory:
		return ErrMemory
	case 34, 100, 101: // STUB_LIBRARY, NO_DEVICE, INVALID_DEVICE
		return ErrMissing
	case 209, 218, 222, 500, 803, 804: // NO_BINARY_FOR_GPU, INVALID_PTX, UNSUPPORTED_PTX_VERSION, NOT_FOUND, SYSTEM_DRIVER_MISMATCH, COMPAT_NOT_SUPPORTED_ON_DEVICE
		return ErrOld
	case 46, 216: // DEVICE_UNAVAILABLE, CONTEXT_ALREADY_IN_USE
		return ErrBusy
	}
	if code == 3 || code == 4 || code == 214 || code == 226 || code >= 700 && code < 800 || code == 999 {
		// NOT_INITIALIZED, DEINITIALIZED, ECC_UNCORRECTABLE, NVLINK_UNCORRECTABLE, everything that a kernel can do wrong, UNKNOWN
		return ErrLost
	}
	return nil
}
