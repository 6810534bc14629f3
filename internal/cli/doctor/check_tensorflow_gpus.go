package doctor

import (
	"errors"
	"strings"

	"github.com/tidemill/tidemill"
	"github.com/tidemill/tidemill/internal/model/engines/tensorflow"
)

// checkTensorFlowGPUs tries TensorFlow on this machine's GPU. It must follow checkDataDir, which finds the running node.
func (e *checker) checkTensorFlowGPUs() {
	if tensorflow.Built {
		used := e.running && e.info.TensorFlowGPU
		e.found = append(e.found, tensorFlowGPUFindings(tensorflow.CheckGPUs(), tensorflow.WantsGPU(), used)...)
	}
}

// tensorFlowGPUFindings says whether Keras and PyTorch jobs can train on this machine's GPUs, and whether they do. wanted is true if
// the environment asks for a GPU, and used if the running node trains on one. A machine without GPUs that needs none gets no finding.
func tensorFlowGPUFindings(gpus tensorflow.GPUReport, wanted, used bool) (found []Finding) {
	add := func(status Status, detail, remedy string) {
		found = append(found, Finding{Check: "tensorflow on GPUs", Status: status, Detail: detail, Remedy: remedy})
	}
	addError := func(status Status, prefix string, err error) {
		if in, ok := errors.AsType[*tidemill.InputError](err); ok {
			add(status, prefix+in.What, in.Remedy)
		} else {
			add(status, prefix+err.Error(), "")
		}
	}
	switch {
	case gpus.Err != nil && wanted:
		addError(Fail, "", gpus.Err)
		return found
	case len(gpus.Names) == 0:
		return nil
	case gpus.Err != nil:
		addError(Warn, "the GPU "+gpus.Names[0]+" is unused, and Keras and PyTorch jobs cannot train on it: ", gpus.Err)
		return found
	case used:
		add(OK, "the node computes the gradients of Keras and PyTorch jobs on the GPU "+gpus.Names[0], "")
	default:
		add(Warn, "the GPU "+gpus.Names[0]+" is unused: Keras and PyTorch jobs train on CPUs, unless another node uses it",
			"start a node with the role worker and --device cuda")
	}
	if gpus.Compiler != nil {
		addError(Warn, "", gpus.Compiler)
	}
	if others := gpus.Names[1:]; len(others) > 0 && used {
		add(Warn, "a node uses one GPU, so these are unused unless they have their own nodes: "+strings.Join(others, ", "),
			"run a node for each GPU, and select the GPU with CUDA_VISIBLE_DEVICES")
	}
	return found
}
