package foreign

import (
	"bytes"

	"github.com/tidemill/tidemill"
)

// unsupportedFormatError returns an error if data is a model in a known but unsupported format, and otherwise nil. Users
// often save models in their library's default format, so the error gives the line of Python that exports a supported
// one.
func unsupportedFormatError(data []byte) error {
	const (
		scikit  = "write open('model.onnx', 'wb').write(skl2onnx.to_onnx(model, X[:1]).SerializeToString()); for LightGBM model.booster_.save_model('model.txt'), for XGBoost model.save_model('model.json')"
		torch   = "write torch.onnx.export(model, (x,), 'model.onnx', dynamic_shapes=({0: torch.export.Dim('n')},), external_data=False)"
		keras   = "write model.export('model.onnx', format='onnx')"
		boosted = "write model.save_model('model.onnx', format='onnx')"
	)
	has := func(text string) bool { return bytes.Contains(data[:min(len(data), 1<<16)], []byte(text)) }
	begins := func(text string) bool { return bytes.HasPrefix(data, []byte(text)) }
	switch {
	case len(data) == 0:
		return tidemill.Invalid("the model file is empty", "export it again")
	case begins("\x80") && len(data) > 1 && data[1] >= 2 && data[1] <= 5:
		if has("torch") {
			return tidemill.Invalid("this is a pickle that torch.save wrote, which can run code and is not supported", torch)
		}
		return tidemill.Invalid("this is a pickle, which can run code and is not supported", scikit)
	case begins("PK\x03\x04"):
		if has("config.json") || has("model.weights.h5") {
			return tidemill.Invalid("this is a Keras file", keras)
		}
		return tidemill.Invalid("this is a ZIP archive, such as torch.save writes", torch)
	case begins("\x89HDF\r\n\x1a\n"):
		return tidemill.Invalid("this is an HDF5 file, the older format of Keras", keras)
	case begins("CBM1"):
		return tidemill.Invalid("this is CatBoost's own format", boosted)
	case begins("{") && has(`"oblivious_trees"`), begins("{") && has(`"features_info"`):
		return tidemill.Invalid("this is CatBoost's JSON", boosted)
	case begins("binf"), begins("bs64"):
		return tidemill.Invalid("this is a file from XGBoost before 1.0", "load it with XGBoost 2, and write booster.save_model('model.json')")
	case begins("\x1f\x8b"), begins("BZh"), begins("\xfd7zXZ"), begins("\x28\xb5\x2f\xfd"), begins("\x78\x9c"), begins("\x78\x01"), begins("\x78\x5e"):
		return tidemill.Invalid("the model file is compressed", "unpack it; a file that joblib wrote is a pickle: "+scikit)
	case begins("<?xml"), begins("<PMML"):
		return tidemill.Invalid("this is PMML", scikit)
	case has("TFL3") && len(data) > 8 && string(data[4:8]) == "TFL3":
		return tidemill.Invalid("this is a TensorFlow Lite file", keras)
	}
	return nil
}
